// Closes the history records that a crashed process left as `running`.

import type { RunRecord } from '../../core/status/event.ts';
import type { Dependencies } from '../dependencies.ts';

/** The operations that hold the stack's lease for as long as their record is `running`. */
const LEASED_OPERATIONS: ReadonlySet<string> = new Set([
  'deploy',
  'heal',
  'rollback',
  'uninstall',
  'scale',
  'hook',
  'test',
  'backup',
]);
// A restore's deploy runs under the lease. The run of the request itself is recorded before the lease is taken.
const isUnderLease = ({ operation, trigger }: RunRecord): boolean =>
  LEASED_OPERATIONS.has(operation) || trigger === 'restore';

/** Call this right after acquiring the stack's lease, when no earlier run under that lease can still be active. */
export function closeRunsUnderLease(deps: Pick<Dependencies, 'store' | 'state' | 'clock'>, stack: string): void {
  for (const run of deps.store.runs({ stack, outcome: 'running' })) if (isUnderLease(run)) closeRun(deps, run);
}

/** At controller startup, closes all open runs except those whose lease another process still holds. */
export function closeRunsAtStartup(
  deps: Pick<Dependencies, 'store' | 'state' | 'clock'>,
  isLocked: (stack: string) => boolean,
): void {
  for (const run of deps.store.runs({ outcome: 'running' }))
    if (!isUnderLease(run) || !isLocked(run.stack)) closeRun(deps, run);
}

/**
 * Closes the runs whose lease is no longer held, and is safe while other processes work. Each run is read again after
 * the lease check, because it may have just finished normally.
 */
export function closeAbandonedRuns(
  deps: Pick<Dependencies, 'store' | 'state' | 'clock'>,
  isLocked: (stack: string) => boolean,
): void {
  for (const { id, stack } of deps.store.runs({ outcome: 'running' }).filter(isUnderLease)) {
    if (isLocked(stack)) continue;
    const current = deps.store.runs({ stack, outcome: 'running' }).find((run) => run.id === id);
    if (current) closeRun(deps, current);
  }
}

export function closeRun(
  { store, state, clock }: Pick<Dependencies, 'store' | 'state' | 'clock'>,
  run: RunRecord,
): void {
  const unsaved = state.runResults.findUnsaved(run.id);
  if (unsaved) {
    state.runResults.save(unsaved);
    return;
  }
  const message = 'the process exited during the run, or could not record its result';
  store.putRun({ ...run, outcome: 'interrupted', endedAtMs: clock.nowMs(), message });
}
