// Lists and breaks leases.

import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Lease } from '../../ports/store.ts';
import { ACTIVITY_SLOTS, toActivityId } from '../../state/records/activity.ts';
import { leaseName } from '../../state/stack-lease.ts';
import type { StackInput } from '../call.ts';

export interface LockStatus extends Lease {
  readonly state: 'held' | 'expired' | 'owner has ended';
}

export interface UnlockInput extends StackInput {
  readonly force: boolean;
}

export interface UnlockResult extends StackInput {
  /** False if the stack was not locked. */
  readonly unlocked: boolean;
}

export function listLocks(ctx: OperationContext): readonly LockStatus[] {
  const { store, clock, settings } = ctx.deps;
  return store.leases().map((lease) => ({
    ...lease,
    state: lease.expiresAtMs <= clock.nowMs() ? 'expired' : settings.hasEnded(lease.owner) ? 'owner has ended' : 'held',
  }));
}

/**
 * Breaks the leases of a stack and of its activities, such as a backup. Without `force`, throws LOCK_HELD if an owner
 * may still be running.
 */
export function unlockStack(ctx: OperationContext, { stack, force }: UnlockInput): UnlockResult {
  const names = [stack, ...ACTIVITY_SLOTS.map((slot) => toActivityId(stack, slot))].map(leaseName);
  const leases = listLocks(ctx).filter(({ name }) => names.includes(name));
  if (leases.length === 0) return { stack, unlocked: false };
  const held = force ? undefined : leases.find(({ state }) => state === 'held');
  if (held)
    throw new Fault('LOCK_HELD', `stack ${stack} is locked by ${held.owner}, which may still be running`, {
      data: { stack, owner: held.owner, until: new Date(held.expiresAtMs).toISOString() },
    });
  for (const { name } of leases) ctx.deps.store.breakLease(name);
  return { stack, unlocked: true };
}
