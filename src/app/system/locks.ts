// Lists and breaks leases.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { leaseName } from '../../state/stack-lease.ts';

/**
 * Breaks a stack's lease, or returns false if it has none. Without `force`, throws LOCK_HELD if the owner may still
 * be running.
 */
export function unlockStack(ctx: OperationContext, stack: string, force: boolean): boolean {
  const { store, clock, settings } = ctx.deps;
  const lease = store.leases().find((entry) => entry.name === leaseName(stack));
  if (!lease) return false;
  if (!force && lease.expiresAtMs > clock.nowMs() && !settings.hasEnded(lease.owner))
    throw new Fault('LOCK_HELD', `stack ${stack} is locked by ${lease.owner}, which may still be running`, {
      data: { stack, owner: lease.owner, until: new Date(lease.expiresAtMs).toISOString() },
    });
  store.breakLease(lease.name);
  return true;
}
