// Closes the history records that a crashed process left as `running`.

import type { RunRecord } from '../../core/status/event.ts';
import { listLiveActivities } from '../../state/activities.ts';
import type { Dependencies } from '../dependencies.ts';

type RunDependencies = Pick<Dependencies, 'store' | 'state' | 'clock' | 'settings'>;

/**
 * The operations whose `running` record in the history can be checked: while it runs, each holds the stack's lease or
 * names its run in an activity, the record of a running backup or rehearsal.
 */
const LEASED_OPERATIONS: ReadonlySet<string> = new Set([
  'deploy',
  'heal',
  'rollback',
  'uninstall',
  'scale',
  'restart',
  'hook',
  'test',
  'backup',
]);
// A restore's deploy runs under the lease. The run of the request itself is recorded before the lease is taken.
const isUnderLease = ({ operation, trigger }: RunRecord): boolean =>
  LEASED_OPERATIONS.has(operation) || trigger === 'restore';

const listOpenRuns = (deps: RunDependencies, filter: { readonly stack?: string } = {}): readonly RunRecord[] =>
  deps.store
    .runs({ ...filter, outcome: 'running' })
    .filter(({ id, stack }) => !listLiveActivities(deps, stack).some(({ run }) => run === id));

/** Call this right after acquiring the stack's lease, when no earlier run under that lease can still be active. */
export function closeRunsUnderLease(deps: RunDependencies, stack: string): void {
  for (const { id } of listOpenRuns(deps, { stack }).filter(isUnderLease)) closeIfOpen(deps, stack, id);
}

/** At controller startup, closes all open runs except those whose lease another process still holds. */
export function closeRunsAtStartup(deps: RunDependencies, isLocked: (stack: string) => boolean): void {
  for (const run of listOpenRuns(deps)) if (!isUnderLease(run) || !isLocked(run.stack)) closeRun(deps, run);
}

/** Closes the runs whose lease is no longer held, and is safe while other processes work. */
export function closeAbandonedRuns(deps: RunDependencies, isLocked: (stack: string) => boolean): void {
  for (const { id, stack } of listOpenRuns(deps).filter(isUnderLease))
    if (!isLocked(stack)) closeIfOpen(deps, stack, id);
}

/** The run is read again, because it may have finished normally since it was listed. */
function closeIfOpen(deps: RunDependencies, stack: string, id: string): void {
  const current = deps.store.runs({ stack, outcome: 'running' }).find((run) => run.id === id);
  if (current) closeRun(deps, current);
}

/** A drill or rehearsal holds no lease of its stack, and may go on after one of its copies has been removed. */
const isStillOnCopy = (deps: RunDependencies, run: RunRecord): boolean =>
  !isUnderLease(run) &&
  listLiveActivities(deps, run.stack).some(
    ({ kind, trigger, sinceMs }) => kind === run.operation && trigger === run.trigger && sinceMs <= run.startedAtMs,
  );

export function closeRun(deps: RunDependencies, run: RunRecord): void {
  const { store, state, clock } = deps;
  if (isStillOnCopy(deps, run)) return;
  const unsaved = state.runResults.findUnsaved(run.id);
  if (unsaved) {
    state.runResults.save(unsaved);
    return;
  }
  state.stack.currentSteps.deleteAllOf(run.stack);
  const message = 'the process exited during the run, or could not record its result';
  store.putRun({ ...run, outcome: 'interrupted', endedAtMs: clock.nowMs(), message });
}
