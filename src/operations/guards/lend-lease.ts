// Frees a stack's lease in the middle of an operation, for a step that takes long and changes nothing of the stack.
import { Fault } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';
import { ACTIVITY_POLL_MS } from './with-activity.ts';

/** How long to wait for the lease after the step. Other work holds it only for one restart or one repair. */
const RECLAIM_MS = 60 * 60_000;

/**
 * Releases the stack's lease during `work`. The caller must have registered its work as an activity with `isInTheWay`
 * (see with-activity.ts), so that nothing deploys the stack meanwhile. The lease is taken back even after a
 * cancellation, because the operation needs it in order to record its end.
 */
export async function withoutLease<T>(deps: Dependencies, stack: string, work: () => Promise<T>): Promise<T> {
  const { heldLeases } = deps.state;
  const lease = heldLeases.get(stack);
  if (!lease) return work();
  lease.lend();
  heldLeases.delete(stack);
  const tryReclaim = (): boolean => {
    if (heldLeases.has(stack)) return false;
    try {
      lease.reclaim();
    } catch (error) {
      if (error instanceof Fault && error.code === 'LOCK_HELD') return false;
      throw error;
    }
    heldLeases.set(stack, lease);
    return true;
  };
  try {
    return await work();
  } finally {
    try {
      const untilMs = deps.clock.nowMs() + RECLAIM_MS;
      while (!tryReclaim() && deps.clock.nowMs() < untilMs) await deps.clock.sleep(ACTIVITY_POLL_MS);
    } finally {
      if (lease.isLent) lease.giveUp();
    }
    lease.assertHeld();
  }
}
