// The common entry to operations on stacks: it checks that nothing blocks them, takes the lease and records the run.

import { asFault, type FaultCode } from '../../core/fault.ts';
import type { LeaseSharing } from '../../state/leases.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import type { Dependencies } from '../dependencies.ts';
import type { GuardSubject } from './blocking-states.ts';
import { explainAbort } from './explain-abort.ts';
import { assertUnblocked, type GuardedOperation } from './find-blocker.ts';
import { RunRecorder } from './run-recorder.ts';
import { withLeases } from './with-leases.ts';

export interface StackAccess extends GuardSubject {
  readonly operation: GuardedOperation;
}

export interface StackAccessOptions extends LeaseSharing {
  readonly signal: AbortSignal | undefined;
  /** The leases to take. By default, those of the entries' stacks. */
  readonly leases?: readonly string[];
}

/** Throws the first blocker, or LOCK_HELD for a lease that is taken, before `work` starts. */
export async function withStackAccess<T>(
  deps: Dependencies,
  entries: readonly StackAccess[],
  { leases = entries.map(({ stack }) => stack), ...options }: StackAccessOptions,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const check = (): void => {
    const restoring = listUnfinishedRestores(deps);
    for (const entry of entries) assertUnblocked(deps, entry.operation, { ...entry, restoring });
  };
  // Check before taking the leases, because an error that names the blocking work says more than "the stack is locked".
  check();
  return withLeases(deps, leases, { isBesideActivities: entries.length > 0, ...options }, (signal) => {
    // Check again, because another process may have reserved the stack since. It needs the lease for that, so this
    // answer stays valid.
    check();
    return work(signal);
  });
}

/**
 * Like `withStackAccess`, and ends the run that `work` starts, unless `work` has ended it. Once the run has started, an error
 * that is no Fault gets the code `fallback`.
 */
export function withStackRun<T>(
  deps: Dependencies,
  entry: StackAccess,
  { fallback = 'ENGINE_REFUSED', ...options }: StackAccessOptions & { readonly fallback?: FaultCode },
  work: (signal: AbortSignal, run: RunRecorder) => Promise<T>,
): Promise<T> {
  return withStackAccess(deps, [entry], options, async (signal) => {
    const run = new RunRecorder(deps, entry.stack);
    try {
      const result = await work(signal, run);
      if (run.isOpen) run.finish('succeeded');
      return result;
    } catch (error) {
      if (!run.isOpen) throw error;
      const fault = asFault(explainAbort(signal, error), fallback);
      run.finish(signal.aborted || fault.code === 'CANCELLED' ? 'cancelled' : 'failed', fault.message);
      throw fault;
    }
  });
}
