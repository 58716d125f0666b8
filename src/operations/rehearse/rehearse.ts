// Tries a stack's update on a copy of its latest archive, and records the result.

import { asFault, Fault } from '../../core/fault.ts';
import { isCircumstance, isPassingFailure } from '../../core/status/circumstance.ts';
import {
  DEFAULT_REHEARSAL_LIMITS,
  describeTimeLimit,
  hasUpdateFailed,
  type Rehearsal,
  summarizeRehearsal,
} from '../../core/status/rehearsal.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isLeaseLost, runUnfenced } from '../../state/lease-scope.ts';
import { storeRehearsal } from '../../state/rehearsal-results.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { withActivity } from '../guards/with-activity.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { type CopyOptions, removeCopies } from '../restore/drill/copies.ts';
import { withDrillLease } from '../restore/drill/drill-lease.ts';
import type { RehearsalSubject } from './plan-update.ts';
import { Trial } from './trial.ts';

export interface RehearseOptions extends CopyOptions {
  readonly trigger: string;
  /** Whether to go before other drills and rehearsals, to wait for them, or to give way to them. */
  readonly turn: 'first' | 'wait' | 'yield';
  /** Replaces the time limit of the settings. */
  readonly timeoutMs?: number | null;
  /** Waits out every settle time at once, so that a failure needs no second copy. */
  readonly isCareful?: boolean;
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
  const ctx = parent.forStack(subject.stack);
  const { stack } = subject;
  const { trigger } = options;
  const start = (signal: AbortSignal): Promise<Rehearsal> =>
    withStackRun(ctx.deps, { operation: 'drill', stack }, { signal, leases: [] }, (signal, run) =>
      runRehearsal(ctx, subject, { ...options, signal }, run),
    );
  const activity = { slot: 'rehearsal', stack, kind: 'rehearsal', trigger, isCancellable: true } as const;
  // A deploy has recorded the activity of its own rehearsal.
  return withDrillLease(ctx, options, (signal) =>
    trigger === 'deploy' ? start(signal) : withActivity(ctx.deps, activity, signal, ({ signal }) => start(signal)),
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
  const runTrial = async (isCareful: boolean) => {
    const deadline = new AbortController();
    const timeout = new Fault('REHEARSAL_INCONCLUSIVE', describeTimeLimit(timeoutMs));
    const timer = clock.sleep(timeoutMs, deadline.signal, true).then(
      () => deadline.abort(timeout),
      () => {},
    );
    const trial = new Trial(ctx, subject, run, limits, {
      ...options,
      signal: AbortSignal.any([signal, deadline.signal]),
    });
    const error = await trial.run(isCareful).then(
      () => null,
      (error: unknown) => (deadline.signal.aborted ? timeout : error),
    );
    deadline.abort();
    await timer;
    if (signal.aborted || isLeaseLost(error)) throw asFault(signal.aborted ? signal.reason : error, 'CANCELLED');
    const isInterrupted = error instanceof Fault && isCircumstance(error.code);
    return { ...(await trial.conclude(error)), isInterrupted, isDoubtful: trial.needsCarefulRun(error) };
  };
  const repeatTrial = async (reason: string) => {
    options.note?.(`${reason}; trying a new one, with the full settle time for each version`);
    await removeCopies(ctx, options.note);
    run.update({ hooks: [] });
    return runTrial(true);
  };
  const findVerdict = async () => {
    const first = await runTrial(options.isCareful ?? false);
    if (!first.isDoubtful) return first;
    let last = await repeatTrial(`the copy has failed: ${first.result.message}`);
    if (!hasUpdateFailed(first.result)) return last;
    // One pass does not outweigh one failure, because the update may fail only now and then.
    if (last.result.step === null) last = await repeatTrial('one copy has failed and one has worked');
    // A repeat that could not run to its end does not clear the update, but the gate retries a passing failure.
    if (last.isInterrupted && !isPassingFailure(last.result)) return first;
    if (last.result.step !== null) return last;
    const message = `${last.result.message}; the first of three copies failed: ${first.result.message}`;
    return { ...last, result: { ...last.result, message } };
  };
  try {
    const { result, key } = await findVerdict();
    storeRehearsal(ctx.deps, { result, key, ...(subject.basis !== undefined && { basis: subject.basis }) });
    recordResult(ctx.deps, run, result);
    return result;
  } catch (error) {
    if (signal.aborted) runUnfenced(() => run.finish('cancelled', asFault(error, 'CANCELLED').message));
    throw error;
  } finally {
    await removeCopies(ctx, options.note);
  }
}

function recordResult(deps: Dependencies, run: RunRecorder, rehearsal: Rehearsal): void {
  const { outcome, ...event } = RESULTS[rehearsal.outcome];
  const { stack, revision } = rehearsal;
  const message = `the rehearsal ${rehearsal.outcome === 'inconclusive' ? 'was ' : ''}${summarizeRehearsal(rehearsal)}`;
  // A deploy reports the failure itself, once it is sure of it.
  const isReported = rehearsal.outcome === 'failed' && run.record.trigger === 'deploy';
  // A stack without data is no reason to warn at each of its updates.
  if (!isReported)
    publishEvent(deps, {
      stack,
      ...event,
      ...(rehearsal.neverHadData && { level: 'info' as const }),
      message,
      revision,
    });
  run.update({ rehearsal });
  run.finish(outcome, rehearsal.outcome === 'failed' ? summarizeRehearsal(rehearsal) : rehearsal.message);
}
