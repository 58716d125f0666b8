// Lists a stack's running and past hook phases, and describes one as its statechart with the progress of each state.

import { Fault } from '../../core/fault.ts';
import type { Statechart } from '../../core/hook/chart.ts';
import { compileHookChart, toStateName } from '../../core/hook/compile.ts';
import { type ActionOutline, flattenOutline } from '../../core/hook/outline.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import { toHookRunId } from '../../core/hook/run-id.ts';
import type { HookState } from '../../core/hook/run-state.ts';
import type { RestoredVersion } from '../../core/state/revision.ts';
import { type HookRecord, runsHooksOnCopy } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { toHookRecord } from '../../operations/hooks/run-history.ts';
import { isLocked } from '../../state/leases.ts';
import { withRestoredVersion } from '../../state/restored-revisions.ts';
import type { StackInput } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';

export interface HookRunSummary {
  /** `PHASE-STARTEDATMS`. It stays the same when the run ends. */
  readonly id: string;
  readonly phase: string;
  readonly operation: string;
  readonly revision: string;
  /** Set if `revision` is that of a restore, and so no commit of the repository. */
  readonly restored?: RestoredVersion;
  /** A `HookOutcome`, `running`, or `interrupted` if the run's process has crashed and the run is yet to be resumed. */
  readonly outcome: string;
  readonly message: string;
  readonly startedAtMs: number;
  /** This is 0 until the run ends. */
  readonly endedAtMs: number;
}

export interface HookActionProgress {
  readonly id: string;
  /** The action's state in the chart. */
  readonly state: string;
  readonly name: string;
  /** An `ActionResult`, `running`, `interrupted`, or `pending` for an action that the run has not reached. */
  readonly result: string;
  /** The branch that an `if` took. */
  readonly branch: 'yes' | 'no' | null;
  readonly message: string;
  readonly tries: number;
  /** For a running action, the time so far. */
  readonly durationMs: number;
  readonly log: string;
  /**
   * True if `log` has only the last lines, because the phase has run again since, or ran in a temporary stack such as a
   * rehearsal's.
   */
  readonly isTailOnly: boolean;
}

export interface HookRunDetails extends HookRunSummary {
  readonly chart: Statechart;
  /** The state that the machine is in, or has ended in. */
  readonly state: string;
  /** Every action of the chart, in the order of the sequence. */
  readonly actions: readonly HookActionProgress[];
  /** True for a run of an older version, which recorded only the actions that ran. */
  readonly isPartial: boolean;
  /** The replica counts that were changed externally during the run. */
  readonly changed: readonly string[];
  readonly resumes: number;
}

interface FoundRun {
  readonly summary: HookRunSummary;
  readonly record: HookRecord;
  /** Null once the run has moved from the journal to the history. */
  readonly journal: HookState | null;
}

function findRuns({ deps }: OperationContext, stack: string): readonly FoundRun[] {
  const found = new Map<string, FoundRun>();
  const add = (record: HookRecord, operation: string, revision: string, journal: HookState | null): void => {
    const { phase, message, startedAtMs, endedAtMs } = record;
    const id = toHookRunId(record);
    const outcome = record.outcome === 'running' && !isLocked(deps, stack) ? 'interrupted' : record.outcome;
    const summary = withRestoredVersion(deps.state, {
      id,
      phase,
      operation,
      revision,
      outcome,
      message,
      startedAtMs,
      endedAtMs,
    });
    if (!found.has(id)) found.set(id, { summary, record, journal });
  };
  for (const state of deps.state.hookJournal.all())
    if (state.run.stack === stack) add(toHookRecord(state), state.run.operation, state.revision, state);
  for (const { hooks = [], operation, revision } of deps.store.runs({ stack }))
    for (const record of hooks.toReversed()) add(record, operation, revision, null);
  return [...found.values()].sort((a, b) => b.summary.startedAtMs - a.summary.startedAtMs);
}

/** Returns the newest run first. Throws NOT_FOUND for an unknown stack. */
export async function listHookRuns(ctx: OperationContext, { stack }: StackInput): Promise<readonly HookRunSummary[]> {
  const runs = findRuns(ctx, stack);
  if (runs.length === 0) await requireStack(ctx, stack);
  return runs.map(({ summary }) => summary);
}

/**
 * Reconstructs the list of actions for a run that an older Windlass recorded without one. Each action is assumed to be
 * a job, because the kind affects the chart only for an `if`.
 */
const outlineOldRecord = ({ actions, outcome }: HookRecord): readonly ActionOutline[] =>
  actions.map(({ name, result }, index) => ({
    id: String(index + 1),
    name,
    kind: 'job',
    onFailure: result === 'failed' && (index < actions.length - 1 || outcome !== 'failed') ? 'continue' : 'abort',
  }));

/** Throws NOT_FOUND unless the run is in progress or in the history. */
export async function getHookRun(
  ctx: OperationContext,
  { stack, run }: StackInput & { readonly run: string },
): Promise<HookRunDetails> {
  const runs = findRuns(ctx, stack);
  const found = runs.find(({ summary }) => summary.id === run);
  if (!found) throw new Fault('NOT_FOUND', `the history of stack ${stack} has no hook run ${run}`);
  const { summary, record, journal } = found;
  const phase = record.phase as HookPhase;
  const outline = record.outline ?? outlineOldRecord(record);
  const chart = journal?.chart ?? compileHookChart({ stack, phase, actions: outline });
  const isLatest = runs.find((other) => other.record.phase === phase && !runsHooksOnCopy(other.summary)) === found;
  const logs = isLatest ? ctx.deps.state.hookJournal.logs(stack, phase) : [];
  const actions = flattenOutline(outline).map(({ id, name }, index): HookActionProgress => {
    const identity = { id, state: toStateName(id), name };
    const log = logs.find((entry) => entry.id === id && entry.name === name)?.text;
    const ended = record.outline ? record.actions.find((action) => action.id === id) : record.actions[index];
    if (ended) {
      const { result, branch = null, message, tries, durationMs, tail } = ended;
      // The stored log is used only if it contains this action's last lines. It may belong to a later run that is not
      // in the history yet, because a backup records its hooks only when it ends.
      const isOwnLog = log !== undefined && tail.every((line) => log.includes(line));
      const output = { log: isOwnLog ? log : tail.join('\n'), isTailOnly: !isOwnLog && tail.length > 0 };
      return { ...identity, result, branch, message, tries, durationMs, ...output };
    }
    const unfinished = { ...identity, branch: null, message: '', isTailOnly: false };
    if (journal?.current?.id !== id) return { ...unfinished, result: 'pending', tries: 0, durationMs: 0, log: '' };
    const isRunning = summary.outcome === 'running';
    return {
      ...unfinished,
      result: isRunning ? 'running' : 'interrupted',
      tries: journal.current.attempt,
      durationMs: isRunning ? ctx.deps.clock.nowMs() - journal.current.startedAtMs : 0,
      log: log ?? '',
    };
  });
  return {
    ...summary,
    chart,
    state: journal && !journal.ended ? findCurrentState(journal) : record.outcome,
    actions,
    isPartial: record.outline === undefined,
    changed: record.changed ?? [],
    resumes: record.resumes,
  };
}

function findCurrentState({ current, ending, records, chart }: HookState): string {
  if (ending !== null) return 'restoring';
  const id = current?.id ?? records.at(-1)?.id;
  return id === undefined ? chart.initial : toStateName(id);
}
