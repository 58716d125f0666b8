// Reads the runs that say something about a live stack. A rehearsal does not: its commit may never be deployed.
import { parseRequestTrigger } from '../core/request/run-trigger.ts';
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

/**
 * Whether a request has brought the stack up after `sinceMs`, so that its earlier failures are over. The deploy inside a
 * request has a run of its own, which may succeed although the request fails.
 */
export const isRepairedSince = (store: Store, stack: string, sinceMs: number): boolean =>
  store
    .runs({ stack, operations: ['restore', 'recover', 'move', 'upgrade'], outcome: 'succeeded' })
    .some(({ trigger, endedAtMs }) => parseRequestTrigger(trigger) !== null && endedAtMs > sinceMs);

/** Returns the log that the last finished deploy has kept, or a run after it. */
export const findKeptLog = (store: Store, stack: string): RunRecord['log'] =>
  listLiveRuns(store, { stack }).find(
    ({ log, operation, outcome }) =>
      log || (operation === 'deploy' && (outcome === 'succeeded' || outcome === 'failed')),
  )?.log;
