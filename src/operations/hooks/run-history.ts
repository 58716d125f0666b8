// Turns finished hook runs into history records and events.

import { flattenActions } from '../../core/hook/action.ts';
import { outlineActions } from '../../core/hook/outline.ts';
import { describeChangedCount, type HookState, isCleanupDue, runKey } from '../../core/hook/run-state.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { HookRecord } from '../../core/status/event.ts';
import type { HookResult } from '../../hooks/result.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { listLiveRuns } from '../../state/live-runs.ts';
import type { OperationContext } from '../context.ts';
import { keepOutputs } from './kept-outputs.ts';
import { recordPhaseProgress, settleClientHooks } from './open-phases.ts';
import { isHealed } from './supersede.ts';

/** Summarizes a run, listing only the actions that started. */
export function summarizeRun({ run, ended, records, actions }: HookState): string {
  const started = records.filter((record) => record.tries > 0).map((record) => record.name);
  const total = flattenActions(actions).length;
  return [
    `${run.phase} ${ended?.outcome}`,
    ...(ended?.message ? [` (${ended.message})`] : []),
    started.length === total ? '' : `, ${started.length} of ${total} actions ran`,
    started.length === 0 ? '' : `: ${started.join(', ')}`,
  ].join('');
}

/**
 * Deletes a hook run from the journal, unless its cleanup must be tried again, which needs the stored counts. Pass
 * `stack` if no other work on it follows: without heals, crash recovery is then left to scale its services back.
 * Returns true if the run stays.
 */
export function clearHookRun(ctx: OperationContext, result: HookResult, stack?: LoadedStack): boolean {
  keepOutputs(ctx.deps, result.state);
  recordPhaseProgress(ctx.deps, result);
  settleClientHooks(ctx.deps, result);
  const isRetried = result.outcome === 'restoreFailed' && stack !== undefined && !isHealed(ctx, stack);
  if (isRetried || isCleanupDue(result.state)) return true;
  ctx.deps.state.hookJournal.clear(runKey(result.state.run));
  return false;
}

/** Detects a crash that happened after the result was added to the history but before the journal was cleared. */
export const isInHistory = ({ deps: { store } }: OperationContext, { run, startedAtMs, ended }: HookState): boolean =>
  listLiveRuns(store, { stack: run.stack, limit: 5 })
    .flatMap(({ hooks }) => hooks ?? [])
    .some(
      (record) => record.phase === run.phase && record.startedAtMs === startedAtMs && record.endedAtMs === ended?.atMs,
    );

/** Emits external replica changes as events, so that they remain visible after the progress output is gone. */
export function emitCountChanges({ deps }: OperationContext, { run, revision, changed }: HookState): void {
  for (const change of changed)
    publishEvent(deps, {
      stack: run.stack,
      level: 'warning',
      reason: 'CountChanged',
      message: `${run.phase}: ${describeChangedCount(change)}`,
      revision,
    });
}

export const appendToLatestRun =
  ({ deps: { store } }: OperationContext) =>
  (stack: string, hook: HookRecord): void => {
    const [newest] = listLiveRuns(store, { stack, limit: 1 });
    if (newest) store.putRun({ ...newest, hooks: [...(newest.hooks ?? []), hook] });
  };

export function toHookRecord(state: HookState): HookRecord {
  return {
    phase: state.run.phase,
    outcome: state.ended?.outcome ?? 'running',
    message: state.ended?.message ?? '',
    startedAtMs: state.startedAtMs,
    endedAtMs: state.ended?.atMs ?? 0,
    ...(state.changed.length === 0 ? {} : { changed: state.changed.map(describeChangedCount) }),
    resumes: state.resumes,
    outline: outlineActions(state.actions),
    actions: state.records.map((record) => ({
      id: record.id,
      ...(record.branch === null ? {} : { branch: record.branch }),
      name: record.name,
      result: record.result,
      message: record.message,
      tries: record.tries,
      durationMs: record.endedAtMs - record.startedAtMs,
      tail: record.tail,
    })),
  };
}
