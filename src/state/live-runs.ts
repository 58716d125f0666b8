// Reads the runs that say something about a live stack. A rehearsal does not: its commit may never be deployed.
import type { RunRecord } from '../core/status/event.ts';
import type { RunFilter, Store } from '../ports/store.ts';

/**
 * Lists the newest runs, without those that a hook started. A backup that a deploy takes starts after that deploy, but
 * is only a part of it.
 */
export const listOutermostRuns = (store: Store, stack: string): readonly RunRecord[] =>
  listLiveRuns(store, { stack, limit: 5 }).filter(({ trigger }) => trigger !== 'hook');

/** Returns the newest run first. */
export const listLiveRuns = (store: Store, filter: RunFilter): readonly RunRecord[] =>
  store.runs({ ...filter, exceptOperations: ['rehearsal'] });

/** Also leaves out backups and drills, which do not change what is deployed. */
export const listChangingRuns = (store: Store, filter: RunFilter): readonly RunRecord[] =>
  store.runs({ ...filter, exceptOperations: ['rehearsal', 'backup', 'drill'] });

/** Returns the log that the last finished deploy has kept, or a run after it. */
export const findKeptLog = (store: Store, stack: string): RunRecord['log'] =>
  listLiveRuns(store, { stack }).find(
    ({ log, operation, outcome }) =>
      log || (operation === 'deploy' && (outcome === 'succeeded' || outcome === 'failed')),
  )?.log;
