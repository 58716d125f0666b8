// Reads which backups, drills and rehearsals run on a stack, in any process. A record counts only while its lease is
// held, so that a crash leaves nothing behind that blocks the stack.
import { Fault } from '../core/fault.ts';
import { describeActivity } from '../core/status/activity.ts';
import { listCurrentLeases } from './lease-scope.ts';
import { ACTIVITY_SLOTS, type ActivityRecord, toActivityId } from './records/activity.ts';
import { findLease, type LeaseOwner } from './stack-lease.ts';
import type { State } from './state.ts';

export type LeaseDependencies = LeaseOwner & { readonly state: State };

/** Whether a process that may still be running holds the lease. */
export function isLeaseHeld({ store, state, clock, settings }: LeaseDependencies, name: string): boolean {
  if (state.heldLeases.has(name)) return true;
  const lease = findLease(store, name);
  return lease !== undefined && lease.expiresAtMs > clock.nowMs() && !settings.hasEnded(lease.owner);
}

export const listActivities = (deps: LeaseDependencies, stack: string): readonly ActivityRecord[] =>
  ACTIVITY_SLOTS.map((slot) => toActivityId(stack, slot)).flatMap((id) =>
    isLeaseHeld(deps, id) ? (deps.state.activity.records.get(id) ?? []) : [],
  );

/**
 * Lists the stack's running backups, drills and rehearsals. It leaves out one whose lease names this process although
 * the process no longer holds it, as after a release that could not be stored. A stack's lease is taken over in that
 * case too.
 */
export const listLiveActivities = (deps: LeaseDependencies, stack: string): readonly ActivityRecord[] =>
  listActivities(deps, stack).filter(
    ({ id }) => deps.state.heldLeases.has(id) || findLease(deps.store, id)?.owner !== deps.settings.owner,
  );

/** Like `listLiveActivities`, but without those that the caller is a part of, because work must not block itself. */
export const listOtherActivities = (deps: LeaseDependencies, stack: string): readonly ActivityRecord[] =>
  listLiveActivities(deps, stack).filter(({ id }) => !listCurrentLeases().some(({ stacks }) => stacks?.includes(id)));

export const findActivityInTheWay = (
  deps: LeaseDependencies,
  stack: string,
  kind?: ActivityRecord['kind'],
): ActivityRecord | undefined =>
  listOtherActivities(deps, stack).find((activity) => activity.isInTheWay && (kind ?? activity.kind) === activity.kind);

export const suggestCancel = ({ stack, isCancellable }: Pick<ActivityRecord, 'stack' | 'isCancellable'>): string =>
  isCancellable ? `wait for it, or end it with \`windlass stack cancel ${stack}\`` : 'wait until it has ended';

/** Throws LOCK_HELD if another backup, drill or rehearsal needs the stack to stay unchanged. */
export function assertNoActivityInTheWay(deps: LeaseDependencies, stack: string): void {
  const activity = findActivityInTheWay(deps, stack);
  if (activity)
    throw new Fault('LOCK_HELD', `stack ${stack} is blocked: ${describeActivity(activity)}`, {
      data: { stack, cure: suggestCancel(activity) },
    });
}
