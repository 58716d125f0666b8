// Runs an operation under the leases of its stacks, and aborts it when one is lost.

import { asFault } from '../../core/fault.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { bindToCurrentLeases, listCurrentLeases, runUnderLeases, runUnfenced } from '../../state/lease-scope.ts';
import { acquireLeases, type LeaseSharing } from '../../state/leases.ts';
import { combineLeases, type StackLease } from '../../state/stack-lease.ts';
import type { Dependencies } from '../dependencies.ts';
import { closeRunsUnderLease } from './interrupted-runs.ts';

/**
 * Runs `work` under the stacks' leases, and throws LOCK_HELD if a stack is locked. When a lease is lost, the signal of
 * `work` aborts, the ports refuse its calls that change something, and this function throws LOCK_HELD even if `work`
 * caught those errors.
 */
export async function withLeases<T>(
  deps: Dependencies,
  stacks: readonly string[],
  options: LeaseSharing & { readonly signal: AbortSignal | undefined },
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { leases, release } = acquireLeases(deps, stacks, options);
  try {
    for (const { stack, holders } of leases) if (holders === 1) closeRunsUnderLease(deps, stack);
    return await runUnderLeases([combineLeases(deps.store, leases)], () => runUntilLost(options.signal, work));
  } finally {
    release();
    for (const lease of leases) if (lease.lost.aborted && lease.holders === 0) publishLoss(deps, lease);
  }
}

/** The schedulers retry a lock conflict silently, so this event is the only trace of some losses. */
function publishLoss(deps: Dependencies, { stack: name, lost }: StackLease): void {
  // The lease of a job or an activity has a name below that of its stack.
  const [stack = name] = name.split('/');
  const { message } = asFault(lost.reason, 'LOCK_HELD');
  try {
    runUnfenced(() => publishEvent(deps, { stack, level: 'warning', reason: 'LeaseLost', message, revision: '' }));
  } catch {
    // The lease may have been lost because the store cannot be written. The caller still gets the fault.
  }
}

async function runUntilLost<T>(cancel: AbortSignal | undefined, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const lost = AbortSignal.any(listCurrentLeases().map((lease) => lease.lost));
  const interrupted = cancel ? AbortSignal.any([lost, cancel]) : lost;
  // Forward the abort in the context of the current leases, so that any cleanup that its listeners start is also
  // refused once a lease is lost.
  const controller = new AbortController();
  const abort = bindToCurrentLeases(() => controller.abort(interrupted.reason));
  interrupted.addEventListener('abort', abort);
  if (interrupted.aborted) abort();
  try {
    return await work(controller.signal);
  } finally {
    interrupted.removeEventListener('abort', abort);
    lost.throwIfAborted();
  }
}
