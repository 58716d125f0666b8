// Stores the lock that keeps other stacks from starting containers on data that a restore is switching.

import { Fault } from '../../core/fault.ts';
import { isLeaseLost, listCurrentLeases } from '../../state/lease-scope.ts';
import type { SwitchLock } from '../../state/records/data-switch.ts';
import type { Dependencies } from '../dependencies.ts';
import { withLeases } from './with-leases.ts';

const LEASE_WAIT_MS = 15 * 60_000;
const LEASE_POLL_MS = 500;

/** Waits until the running operations of the dependent stacks have ended, and stores the lock under their leases. */
export async function putSwitchLock(deps: Dependencies, lock: SwitchLock, signal: AbortSignal): Promise<void> {
  const { state, clock } = deps;
  const isOurs = (stack: string): boolean =>
    listCurrentLeases().some((lease) => lease.stacks?.includes(stack)) ||
    state.request.switchLocks.get(lock.restore)?.dependents.includes(stack) === true;
  const needed = lock.dependents.filter((stack) => !isOurs(stack));
  const untilMs = clock.nowMs() + LEASE_WAIT_MS;
  for (;;)
    try {
      const options = { signal, exclusive: true };
      return await withLeases(deps, needed, options, async () => state.request.switchLocks.put(lock.restore, lock));
    } catch (error) {
      const isBusy = error instanceof Fault && error.code === 'LOCK_HELD' && !isLeaseLost(error);
      if (!isBusy || clock.nowMs() >= untilMs) throw error;
      await clock.sleep(LEASE_POLL_MS, signal);
    }
}
