// Leases allow one writer per stack. This file decides which operations of one process may share them.
//
// Work that is part of an operation may join that operation's lease, as the deploy within a restore does. Being in the
// same process is not enough, because the controller runs many operations at once. An uninstall could otherwise join
// the lease of a running deploy, and take that deploy's hooks for interrupted ones.
import { Fault } from '../core/fault.ts';
import { assertNoActivityInTheWay, isLeaseHeld, type LeaseDependencies, listActivities } from './activities.ts';
import { describeLock, StackLease } from './stack-lease.ts';

/** By default, nested operations share a lease, which is released when the last one ends. */
export interface LeaseSharing {
  /** Does not join a lease that this process holds. */
  readonly outermost?: boolean;
  /** Like `outermost`, and no later operation can join this lease either. */
  readonly exclusive?: boolean;
  /**
   * Set by a caller that checks itself which work blocks it. Without this, the lease is refused while a backup or
   * rehearsal needs the stack unchanged.
   */
  readonly isBesideActivities?: boolean;
}

export interface HeldLeases {
  readonly leases: readonly StackLease[];
  release(): void;
}

/**
 * Whether a process that may still be running works on the stack: it holds the lease, or runs a backup or rehearsal
 * that needs the stack unchanged.
 */
export const isLocked = (deps: LeaseDependencies, stack: string): boolean =>
  isLeaseHeld(deps, stack) || listActivities(deps, stack).some(({ isInTheWay }) => isInTheWay);

/** Whether even a nested operation of this process would be refused the lease. */
export function isLockedExclusively(deps: LeaseDependencies, stack: string): boolean {
  return deps.state.heldLeases.get(stack)?.isExclusive ?? isLeaseHeld(deps, stack);
}

/**
 * Acquires all leases in name order, or none, and throws LOCK_HELD. Asynchronous work must use `withLeases`, which
 * also stops it when a lease is lost.
 */
export function acquireLeases(
  deps: LeaseDependencies,
  stacks: readonly string[],
  { exclusive = false, outermost = false, isBesideActivities = false }: LeaseSharing = {},
): HeldLeases {
  const { heldLeases } = deps.state;
  const leases: StackLease[] = [];
  const release = (): void => {
    for (const lease of leases.splice(0)) {
      if (--lease.holders > 0) continue;
      if (heldLeases.get(lease.stack) === lease) heldLeases.delete(lease.stack);
      lease.release();
    }
  };
  const switchLocks = stacks.length === 0 ? [] : deps.state.request.switchLocks.list();
  try {
    for (const stack of stacks.toSorted()) {
      const switching = switchLocks.find(({ dependents }) => dependents.includes(stack));
      if (switching)
        throw new Fault(
          'LOCK_HELD',
          `stack ${stack} is locked until restore ${switching.restore} ends: it shares data with ${switching.stack}`,
          {
            data: {
              stack,
              restore: switching.restore,
              cure: `keep the controller running: it finishes the restore or rolls it back; \`windlass get ${switching.stack}\` shows what it waits for`,
            },
          },
        );
      const existing = heldLeases.get(stack);
      if (existing && (exclusive || outermost || existing.isExclusive))
        throw new Fault('LOCK_HELD', describeLock(deps.store, stack, 'another operation of this process'), {
          data: { stack, owner: deps.settings.owner },
        });
      // Acquiring a shared lease again would hide that it was broken in the meantime.
      existing?.assertHeld();
      const lease = existing ?? new StackLease(deps, stack, exclusive);
      lease.holders++;
      heldLeases.set(stack, lease);
      leases.push(lease);
      if (!isBesideActivities && !existing) assertNoActivityInTheWay(deps, stack);
    }
  } catch (error) {
    release();
    throw error;
  }
  return { leases: [...leases], release };
}
