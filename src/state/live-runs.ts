// Reads the runs that say something about a live stack. A rehearsal does not: its commit may never be deployed.
import type { RunRecord } from '../core/status/event.ts';
import type { RunFilter, Store } from '../ports/store.ts';
import type { State } from './state.ts';

/**
 * Lists the newest runs, without those that a hook started. A backup that a deploy takes starts after that deploy, but
 * is only a part of it.
 */
export const listOutermostRuns = (store: Store, stack: string): readonly RunRecord[] =>
  listLiveRuns(store, { stack, limit: 5 }).filter(({ trigger }) => trigger !== 'hook');

/**
 * Returns the stack's newest run. A restore that fails has steps that succeed, such as its safety backup and the start of
 * the previous version. Such a step gets the outcome of its restore.
 */
export function findLastRun(
  { store, state }: { readonly store: Store; readonly state: State },
  stack: string,
): RunRecord | null {
  const [run = null] = listOutermostRuns(store, stack);
  if (run?.outcome !== 'succeeded' || !['restore', 'backup', 'restart'].includes(run.operation)) return run;
  // A later restore may have taken the place of a rollback, which then ends after it.
  const [restore] = state.request.restores
    .list()
    .filter(({ plan, startedAtMs }) => plan.target === stack && startedAtMs <= run.startedAtMs)
    .sort((a, b) => b.startedAtMs - a.startedAtMs);
  const fault = restore && run.endedAtMs <= (restore.endedAtMs || Infinity) ? restore.fault : null;
  return fault ? { ...run, operation: 'restore', outcome: 'failed', message: fault.message } : run;
}

/** Returns the newest run first. */
export const listLiveRuns = (store: Store, filter: RunFilter): readonly RunRecord[] =>
  store.runs({ ...filter, exceptOperations: ['rehearsal'] });

/** Also leaves out backups, drills and restarts, which do not change what is deployed. */
export const listChangingRuns = (store: Store, filter: RunFilter): readonly RunRecord[] =>
  store.runs({ ...filter, exceptOperations: ['rehearsal', 'backup', 'drill', 'restart'] });

/** Returns the newest restart. An observation from before its end may show containers that it had stopped. */
export const findLastRestart = (store: Store, stack: string): RunRecord | undefined =>
  store.runs({ stack, operations: ['restart'], limit: 1 })[0];

/** Returns the log that the last finished deploy has kept, or a run after it. */
export const findKeptLog = (store: Store, stack: string): RunRecord['log'] =>
  listLiveRuns(store, { stack }).find(
    ({ log, operation, outcome }) =>
      log || (operation === 'deploy' && (outcome === 'succeeded' || outcome === 'failed')),
  )?.log;
