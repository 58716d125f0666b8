// Leases allow one writer per stack. A heartbeat renews them during an operation, and they expire after a crash.
import { Fault } from '../core/fault.ts';
import type { Store } from '../ports/store.ts';
import type { Dependencies } from './dependencies.ts';
import { closeRunsUnderLease } from './lifecycle/interrupted-runs.ts';

export const LEASE_MS = 30_000;

export const leaseName = (stack: string): string => `stack/${stack}`;

export interface HeldLeases {
  release(): void;
}

/** Counts the holders within this process, because the store only distinguishes between processes. */
const localLeases = new WeakMap<Store, Map<string, { holders: number; readonly isExclusive: boolean }>>();

/** Whether a process that may still be running holds the stack's lease. */
export function isLocked({ store, clock, settings }: Dependencies, stack: string): boolean {
  if (localLeases.get(store)?.has(stack)) return true;
  const lease = store.leases().find((candidate) => candidate.name === leaseName(stack));
  return lease !== undefined && lease.expiresAtMs > clock.nowMs() && !settings.hasEnded(lease.owner);
}

/** Whether even a nested operation of this process would be refused the lease. */
export function isLockedExclusively(deps: Dependencies, stack: string): boolean {
  const local = localLeases.get(deps.store)?.get(stack);
  return local ? local.isExclusive : isLocked(deps, stack);
}

/**
 * Acquires all leases in name order, or none. Throws LOCK_HELD with the owner's name. `onLost` is called when a
 * heartbeat cannot renew a lease.
 *
 * Nested operations share a lease, which is released when the last one ends. With `outermost`, the call does not join a
 * lease that this process holds. With `exclusive`, no later call can join this one either.
 */
export function acquireLeases(
  deps: Dependencies,
  stacks: readonly string[],
  onLost: (stack: string) => void = () => {},
  options: { readonly exclusive?: boolean; readonly outermost?: boolean } = {},
): HeldLeases {
  const { store, clock, settings } = deps;
  const { exclusive: isExclusive = false, outermost: isOutermost = false } = options;
  const local = localLeases.get(store) ?? new Map<string, { holders: number; readonly isExclusive: boolean }>();
  localLeases.set(store, local);
  const held: string[] = [];
  const release = (): void => {
    clearInterval(timer);
    for (const stack of held.splice(0)) {
      const existing = local.get(stack);
      if (existing && --existing.holders > 0) continue;
      local.delete(stack);
      store.release(leaseName(stack), settings.owner);
    }
  };
  const timer = setInterval(() => {
    for (const stack of held)
      try {
        if (!store.renew(leaseName(stack), settings.owner, LEASE_MS, clock.nowMs())) onLost(stack);
      } catch {
        // The database is busy. The next heartbeat comes long before the lease expires.
      }
  }, LEASE_MS / 5);
  timer.unref();
  try {
    for (const stack of [...stacks].sort()) {
      const existing = local.get(stack);
      if (existing && (isExclusive || isOutermost || existing.isExclusive))
        throw new Fault('LOCK_HELD', `stack ${stack} is locked by another operation of this process`, {
          data: { stack, owner: settings.owner },
        });
      const acquire = () => store.acquire(leaseName(stack), settings.owner, LEASE_MS, clock.nowMs());
      const findLease = () => store.leases().find((lease) => lease.name === leaseName(stack));
      let acquired = acquire();
      const blocking = acquired ? undefined : findLease();
      if (blocking && settings.hasEnded(blocking.owner)) {
        // The owner ran on this host and has exited, so there is no need to wait for the lease to expire.
        store.release(leaseName(stack), blocking.owner);
        acquired = acquire();
      }
      if (!acquired) {
        const other = findLease();
        throw new Fault('LOCK_HELD', `stack ${stack} is locked by ${other?.owner ?? 'another process'}`, {
          data: { stack, owner: other?.owner ?? '' },
        });
      }
      held.push(stack);
      if (existing) existing.holders++;
      else {
        local.set(stack, { holders: 1, isExclusive });
        closeRunsUnderLease(deps, stack);
      }
    }
  } catch (error) {
    release();
    throw error;
  }
  return { release };
}
