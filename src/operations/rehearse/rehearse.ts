// Tries a stack's update on a copy of its latest archive, and records the result.

import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import { isCircumstance, isPassingFailure } from '../../core/status/circumstance.ts';
import {
  DEFAULT_REHEARSAL_LIMITS,
  describeTimeLimit,
  type Rehearsal,
  summarizeRehearsal,
} from '../../core/status/rehearsal.ts';
import { withSteps } from '../../state/current-steps.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { runUnfenced } from '../../state/lease-scope.ts';
import { storeRehearsal } from '../../state/rehearsal-results.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { withActivity } from '../guards/with-activity.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { type CopyOptions, removeCopies } from '../restore/drill/copies.ts';
import { withDrillLease } from '../restore/drill/drill-lease.ts';
import { ReadinessWatch } from '../restore/drill/readiness.ts';
import { hasRoomForCopy } from '../restore/drill/room-for-copy.ts';
import type { RehearsalSubject } from './plan-update.ts';
import { computeRehearsalKey } from './stored-results.ts';
import { runTrial, type Trial } from './trial.ts';
import { doubtsOldVersion, findDoubtfulCrash, isSameCrash, type Seen, toResult } from './verdict.ts';

export interface RehearseOptions extends CopyOptions {
  readonly trigger: string;
  /** Whether to go before other drills and rehearsals, to wait for them, or to give way to them. */
  readonly turn: 'first' | 'wait' | 'yield';
  /** Replaces the time limit of the settings. */
  readonly timeoutMs?: number | null;
}

const RESULTS = {
  passed: { outcome: 'succeeded', level: 'info', reason: 'Rehearsed' },
  failed: { outcome: 'failed', level: 'error', reason: 'RehearsalFailed' },
  inconclusive: { outcome: 'inconclusive', level: 'warning', reason: 'RehearsalInconclusive' },
} as const;

/**
 * Changes nothing of the live stack, and removes the copy in every case. Throws CANCELLED, LOCK_HELD if it yields to a
 * running drill, or the Fault of a cleanup that had to come first.
 */
export function rehearse(
  parent: OperationContext,
  subject: RehearsalSubject,
  options: RehearseOptions,
): Promise<Rehearsal> {
  const { stack } = subject;
  const { trigger } = options;
  const ctx = parent.forStack(stack);
  const start = (signal: AbortSignal, notes: Pick<CopyOptions, 'note'> = {}): Promise<Rehearsal> =>
    withStackRun(ctx.deps, { operation: 'drill', stack }, { signal, leases: [] }, (signal, run) =>
      runRehearsal(ctx, subject, { ...options, ...notes, signal }, run),
    );
  const turn = { ...options, beside: { stack, hasRoom: hasRoomForCopy } };
  // A deploy has recorded the activity of its own rehearsal, and shows the notes as its own steps.
  if (trigger === 'deploy') return withDrillLease(ctx, turn, (signal) => start(signal));
  const activity = { slot: 'rehearsal', stack, kind: 'rehearsal', trigger, isCancellable: true } as const;
  return withSteps(parent.deps, { stack, work: 'rehearsal', note: options.note }, (note) =>
    withDrillLease(ctx, { ...turn, note }, (signal) =>
      withActivity(ctx.deps, activity, signal, ({ signal }) => start(signal, { note })),
    ),
  );
}

async function runRehearsal(
  ctx: OperationContext,
  subject: RehearsalSubject,
  options: RehearseOptions,
  run: RunRecorder,
): Promise<Rehearsal> {
  const { clock, settings } = ctx.deps;
  const { signal, trigger } = options;
  const limits = settings.rehearsals ?? DEFAULT_REHEARSAL_LIMITS;
  const timeoutMs = options.timeoutMs ?? limits.timeoutMs;
  await removeCopies(ctx, options.note);
  run.start({ operation: 'rehearsal', trigger, revision: subject.revision, digest: '', hooks: [] });
  const deadline = new AbortController();
  const timer = clock.sleep(timeoutMs, deadline.signal, true).then(
    () => deadline.abort(new Fault('REHEARSAL_INCONCLUSIVE', describeTimeLimit(timeoutMs))),
    () => {},
  );
  const trial = { ...options, ctx, subject, run, memoryBytes: limits.memoryBytes, readiness: new ReadinessWatch(ctx) };
  try {
    const limited = { ...trial, signal: AbortSignal.any([signal, deadline.signal]) };
    const seen = await excuseExpiredRows(limited, await observeUpdate(limited));
    if (signal.aborted) throw asFault(signal.reason, 'CANCELLED');
    const result = toResult(ctx, run, seen);
    // The update has pulled the images that were missing when it was planned.
    const isReusable = seen.update && result.outcome !== 'inconclusive';
    const index = isReusable ? await ctx.observer.observe('known').catch(ignoreFault) : null;
    const key = index && computeRehearsalKey(seen.planned!, seen.members, index);
    storeRehearsal(ctx.deps, { result, key, ...(subject.basis !== undefined && { basis: subject.basis }) });
    recordResult(ctx.deps, run, result);
    return result;
  } catch (error) {
    if (signal.aborted) runUnfenced(() => run.finish('cancelled', asFault(error, 'CANCELLED').message));
    throw error;
  } finally {
    deadline.abort();
    await timer;
    await removeCopies(ctx, options.note);
  }
}

async function observeUpdate(trial: Trial): Promise<Seen> {
  const { ctx, subject, readiness, note, signal } = trial;
  const first = await runTrial(trial);
  if (signal.aborted || !readiness.hasCutShort) return first;
  const isUnproven = doubtsOldVersion(first);
  const crash = isUnproven ? undefined : findDoubtfulCrash(first, subject.stack);
  if (!isUnproven && !crash) return first;
  note?.(
    `the old version was not seen to ${crash ? 'stay up' : 'work'} on the copy; trying a new one, with the full settle time`,
  );
  await removeCopies(ctx, note);
  const second = await runTrial({ ...trial, crash, readiness: new ReadinessWatch(ctx, false) });
  const { fault, update } = second;
  // A repeat that could not run to its end does not clear the update, but the gate retries a temporary failure.
  if (fault && isPassingFailure(fault)) return second;
  if (fault && isCircumstance(fault.code)) return first;
  return !crash || update || isSameCrash(crash, fault) ? second : first;
}

/** Rows that the update has lost do not count if the old version shrinks their table too, on a copy of its own. */
async function excuseExpiredRows(trial: Trial, seen: Seen): Promise<Seen> {
  const { ctx, note } = trial;
  const { fault, tables } = seen;
  if (!fault?.data['isDataLoss'] || !tables?.hasOnlyShrunkenTables) return seen;
  note?.('checking on a new copy whether the old version deletes those rows too');
  await removeCopies(ctx, note);
  const control = await runTrial({ ...trial, readiness: new ReadinessWatch(ctx), countsAfterMs: tables.lostAfterMs });
  if (control.fault && isPassingFailure(control.fault)) return control;
  return control.tables ? { ...seen, fault: tables.excuse(control.tables) } : seen;
}

function recordResult(deps: Dependencies, run: RunRecorder, rehearsal: Rehearsal): void {
  const { outcome, ...event } = RESULTS[rehearsal.outcome];
  const { stack, revision } = rehearsal;
  const message = `the rehearsal ${rehearsal.outcome === 'inconclusive' ? 'was ' : ''}${summarizeRehearsal(rehearsal)}`;
  // A deploy reports the failure itself, once it is sure of it.
  const isReported = rehearsal.outcome === 'failed' && run.record.trigger === 'deploy';
  // A stack without data is no reason to warn at each of its updates.
  const level = rehearsal.neverHadData ? 'info' : event.level;
  if (!isReported) publishEvent(deps, { stack, ...event, level, message, revision });
  run.update({ rehearsal });
  run.finish(outcome, rehearsal.outcome === 'failed' ? summarizeRehearsal(rehearsal) : rehearsal.message);
}
