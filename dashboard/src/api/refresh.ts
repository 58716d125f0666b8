// The one rule that keeps every panel current: its data is loaded again after each change that concerns it, after an
// outage, and at an interval. While that fails or takes long, the page is behind, and does not call itself live.
import type { Query } from '@tanstack/react-query';
import { createStore } from '../store.ts';
import { ApiError } from './client.ts';
import { queryClient } from './queries.ts';

/** A rollout changes many stacks in a row, and must not cause a request for each. */
const CHECK_MS = 1_000;
/** After a load, a query rests this many times as long, so that a costly one cannot keep the controller busy. */
const REST_FACTOR = 3;
const MAX_REST_MS = 8_000;
const RETRY_MS = 5_000;
const BEHIND_MS = 10_000;

interface Load {
  readonly startedAtMs: number;
  readonly endedAtMs: number | null;
  /** Something has changed since the load began. An answer that was under way may predate the change. */
  isOutdated: boolean;
}

const loads = new WeakMap<object, Load>();
const isBehind = createStore(false);
export const useIsBehind = isBehind.useValue;

const isPanel = ({ meta }: Query): boolean => meta?.['live'] !== undefined;
const listPanels = (): readonly Query[] => queryClient.getQueryCache().findAll({ type: 'active', predicate: isPanel });

queryClient.getQueryCache().subscribe((event) => {
  if (event.type !== 'updated') return;
  const { query, action } = event;
  const load = loads.get(query);
  if (action.type === 'fetch') {
    // Loading older events takes the place of a reload that is due or under way, and leaves the newer events as they are.
    const isOutdated = action.meta?.fetchMore !== undefined && (load?.isOutdated || load?.endedAtMs === null);
    loads.set(query, { startedAtMs: performance.now(), endedAtMs: null, isOutdated });
  } else if (load?.endedAtMs === null && query.state.fetchStatus === 'idle')
    loads.set(query, { ...load, endedAtMs: performance.now() });
});

export function markChanged(stack: string): void {
  for (const query of listPanels()) {
    const load = loads.get(query);
    if (load && [true, stack].includes(query.meta?.['live'] as string | true)) load.isOutdated = true;
  }
}

/** Ends the requests that wait for an answer. Hung ones would use up the six connections that a browser allows. */
export const cancelLoads = (): Promise<void> => queryClient.cancelQueries({ predicate: isPanel });

export const reloadPanels = (): void =>
  void cancelLoads().then(() => queryClient.invalidateQueries({ predicate: isPanel }));

/** A refusal such as 404 is the controller's current answer. Every other error leaves the answer unknown. */
const hasFailed = ({ state: { error } }: Query): boolean =>
  error !== null && !(error instanceof ApiError && error.status >= 400 && error.status < 500 && error.status !== 429);

function refreshPanels(): void {
  const nowMs = performance.now();
  let isAnyBehind = false;
  for (const query of listPanels()) {
    const load = loads.get(query);
    if (!load) continue;
    const { startedAtMs, endedAtMs, isOutdated } = load;
    const isSlow = endedAtMs === null && nowMs - startedAtMs > BEHIND_MS;
    if (query.state.data !== undefined && (isSlow || hasFailed(query))) isAnyBehind = true;
    if (endedAtMs === null) continue;
    const restMs = isOutdated ? Math.min(REST_FACTOR * (endedAtMs - startedAtMs), MAX_REST_MS) : RETRY_MS;
    if ((isOutdated || hasFailed(query)) && nowMs - endedAtMs >= restMs)
      void queryClient.invalidateQueries({ queryKey: query.queryKey, exact: true });
  }
  isBehind.set(isAnyBehind);
}

setInterval(refreshPanels, CHECK_MS);
