// Keeps other stacks from starting containers on data that a restore is switching.

import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { listServiceMounts } from '../../core/state/bind-mounts.ts';
import type { Desired } from '../../core/state/desired.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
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

/** Throws LOCK_HELD if the stack mounts partial data. This also covers a stack that only now begins to mount it. */
export function assertDataNotSwitching({ state }: Pick<Dependencies, 'state'>, { stack, services }: Desired): void {
  for (const { restore, locations, stack: restored } of state.request.switchLocks.list()) {
    if (getNodeName(restored) !== getNodeName(stack)) continue;
    const location = locations.find((name) =>
      services.some(
        (service) =>
          service.volumes.includes(name) ||
          listServiceMounts(service).some(({ source }) => source !== null && isWithin(source, name)),
      ),
    );
    if (location !== undefined)
      throw new Fault('LOCK_HELD', `stack ${stack} mounts ${location}, which restore ${restore} is replacing`, {
        data: { stack, restore },
      });
  }
}
