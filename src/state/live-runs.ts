// Reads the runs that say something about a live stack. A rehearsal does not: its commit may never be deployed.
import type { RunRecord } from '../core/status/event.ts';
import type { Store } from '../ports/store.ts';

/** The store keeps at most this many runs of a stack. */
const MAX_RUNS = 200;

const isLive = ({ operation }: RunRecord): boolean => operation !== 'rehearsal';

/**
 * Lists the newest runs, without those that a hook started. A backup that a deploy takes starts after that deploy, but
 * is only a part of it.
 */
export const listOutermostRuns = (store: Store, stack: string): readonly RunRecord[] =>
  listLiveRuns(store, { stack, limit: 5 }).filter(({ trigger }) => trigger !== 'hook');

/** Returns the newest run first. */
export function listLiveRuns(
  store: Store,
  filter: { readonly stack: string; readonly limit: number; readonly outcome?: RunRecord['outcome'] },
): readonly RunRecord[] {
  const newest = store.runs(filter);
  if (newest.every(isLive)) return newest;
  const searched = filter.limit < MAX_RUNS ? store.runs({ ...filter, limit: MAX_RUNS }) : newest;
  return searched.filter(isLive).slice(0, filter.limit);
}

/** Returns the log that the last finished deploy has kept, or a run after it. */
export const findKeptLog = (store: Store, stack: string): RunRecord['log'] =>
  listLiveRuns(store, { stack, limit: MAX_RUNS }).find(
    ({ log, operation, outcome }) =>
      log || (operation === 'deploy' && (outcome === 'succeeded' || outcome === 'failed')),
  )?.log;
