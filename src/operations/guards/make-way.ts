// Cancels the backup or rehearsal that blocks a remedy, and waits until it has ended. A remedy is urgent work that
// repairs a stack, such as a rollback.
import { Fault } from '../../core/fault.ts';
import { nameActivity } from '../../core/status/activity.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { isLockedExclusively } from '../../state/leases.ts';
import type { Dependencies } from '../dependencies.ts';
import { findBlocker, type GuardedOperation } from './find-blocker.ts';
import { ACTIVITY_POLL_MS, cancelActivity } from './with-activity.ts';

/**
 * How long to wait for the stack's lease to become free. A deploy whose backup or rehearsal was cancelled still holds
 * the lease while it records that.
 */
const RELEASE_WAIT_MS = 5_000;

export interface Remedy {
  readonly stack: string;
  readonly operation: GuardedOperation;
  /** For example `a rollback`. */
  readonly name: string;
  /** Whether it may end another deploy, by cancelling the backup or rehearsal that is a part of it. */
  readonly endsDeploys: boolean;
}

export interface WaitOptions {
  readonly signal: AbortSignal;
  readonly note?: ((line: string) => void) | undefined;
}

/**
 * Asks the blocking backup or rehearsal to end, without waiting. Returns false if nothing blocks the remedy, or if the
 * remedy must not cancel the work that does.
 */
export function cancelForRemedy(deps: Dependencies, { stack, operation, name, endsDeploys }: Remedy): boolean {
  const activity = findBlocker(deps, operation, { stack, ignoresJobs: true })?.activity;
  if (!activity?.isCancellable || (activity.isPartOfDeploy && !endsDeploys)) return false;
  cancelActivity(deps, activity, { by: 'remedy', message: `the ${activity.kind} was cancelled for ${name}` });
  return true;
}

/**
 * Cancels the backup or rehearsal that blocks the urgent work, and waits for it to end. Returns whether it cancelled
 * anything, in which case the caller must observe the stack again.
 */
export async function makeWay(deps: Dependencies, remedy: Remedy, { signal, note }: WaitOptions): Promise<boolean> {
  const { clock } = deps;
  const { stack, operation } = remedy;
  const activity = findBlocker(deps, operation, { stack, ignoresJobs: true })?.activity;
  if (!activity || !cancelForRemedy(deps, remedy)) return false;
  note?.(`cancelling ${nameActivity(activity)} of ${stack}, which is in the way of ${remedy.name}`);
  do await clock.sleep(ACTIVITY_POLL_MS / 2, signal);
  while (cancelForRemedy(deps, remedy));
  const untilMs = clock.nowMs() + RELEASE_WAIT_MS;
  while (isLockedExclusively(deps, stack) && clock.nowMs() < untilMs) await clock.sleep(ACTIVITY_POLL_MS, signal);
  return true;
}

/** Repeats `attempt` for as long as it is refused with LOCK_HELD, and says what it waits for. */
export async function retryWhileLocked<T>(
  { clock }: Dependencies,
  { signal, note }: WaitOptions,
  attempt: () => Promise<T>,
): Promise<T> {
  for (let announced = ''; ; await clock.sleep(5 * ACTIVITY_POLL_MS, signal))
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof Fault) || error.code !== 'LOCK_HELD' || isLeaseLost(error)) throw error;
      if (error.message !== announced) note?.(`waiting, because ${error.message}`);
      announced = error.message;
    }
}
