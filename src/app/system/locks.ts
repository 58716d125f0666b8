// Lists and breaks leases.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Lease } from '../../ports/store.ts';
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

/** Breaks a stack's lease. Without `force`, throws LOCK_HELD if the owner may still be running. */
export function unlockStack(ctx: OperationContext, { stack, force }: UnlockInput): UnlockResult {
  const lease = listLocks(ctx).find((entry) => entry.name === leaseName(stack));
  if (!lease) return { stack, unlocked: false };
  if (!force && lease.state === 'held')
    throw new Fault('LOCK_HELD', `stack ${stack} is locked by ${lease.owner}, which may still be running`, {
      data: { stack, owner: lease.owner, until: new Date(lease.expiresAtMs).toISOString() },
    });
  ctx.deps.store.breakLease(lease.name);
  return { stack, unlocked: true };
}
