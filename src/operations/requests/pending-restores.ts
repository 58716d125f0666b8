// Keeps new stacks from being deployed empty while their approved restore is pending, or after it failed or was
// cancelled.
import { asFault } from '../../core/fault.ts';
import type { Request } from '../../core/spec/kinds/request.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import type { Dependencies } from '../dependencies.ts';
import { NO_PENDING_RESTORES, type PendingRestores } from '../reconcile/current-hold.ts';
import { createUnrestoredHold } from '../reconcile/request-holds.ts';
import { loadTrustSnapshot } from '../trust/trust-snapshot.ts';
import { listRestoreTargets } from './request-operation.ts';

/** This key stores a request's plan from just before its claim until it finishes. */
export const intentKey = (id: string): string => `request-intent/${id}`;

/**
 * These keys list the stacks that an approved request will restore, until it succeeds or the stacks are put on hold.
 */
const AWAITED_PREFIX = 'request-awaited/';

/** Read-only, and never throws. A read failure is returned as `unknown`, because any stack could be affected. */
export async function findPendingRestores(deps: Dependencies, tip: string): Promise<PendingRestores> {
  if (!deps.trust?.anchor) return NO_PENDING_RESTORES;
  const stacks = new Map<string, string>();
  const lost = new Map<string, string>();
  try {
    const { requests, ledger } = await loadTrustSnapshot(deps, tip);
    for (const { id, evaluation } of requests)
      if (evaluation.request !== null && isAuthorised(evaluation))
        for (const stack of listRequestTargets(evaluation.request)) stacks.set(stack, id);
    // Running and interrupted requests have consumed their statements, so they no longer evaluate as ready.
    for (const { id, state } of ledger.snapshots()) {
      const work = deps.store.value(intentKey(id)) as RequestOperation | undefined;
      if (work !== undefined && (state === 'claimed' || state === 'executing'))
        for (const stack of listRestoreTargets(work)) stacks.set(stack, id);
    }
    for (const [key, names] of deps.store.values(AWAITED_PREFIX)) {
      const id = key.slice(AWAITED_PREFIX.length);
      // A successful request needs no hold, and a running request places its own holds if it fails.
      if (ledger.snapshot(id)?.state === 'succeeded' || deps.store.value(intentKey(id)) !== undefined) continue;
      for (const stack of names as readonly string[]) if (!stacks.has(stack)) lost.set(stack, id);
    }
    return { stacks, abandoned: lost, unknown: null };
  } catch (error) {
    return { stacks, abandoned: new Map(), unknown: deps.redact(asFault(error, 'GIT_UNREACHABLE').message) };
  }
}

/**
 * Includes a request that is only blocked by a duplicate file: anyone can push a copy, and removing it unblocks the
 * request.
 */
const isAuthorised = ({ state, reason, requester, missing }: RequestEvaluation): boolean =>
  state === 'ready' || state === 'scheduled' || (reason === 'request-copied' && requester !== null && missing === 0);

/** Stores the pending restores. Stacks whose restore was cancelled are held first, so that they never deploy empty. */
export function recordPendingRestores(deps: Dependencies, { stacks, abandoned: lost, unknown }: PendingRestores): void {
  const { store } = deps;
  if (unknown !== null) return;
  const groupByRequest = (requestByStack: ReadonlyMap<string, string>): ReadonlyMap<string, readonly string[]> =>
    Map.groupBy([...requestByStack.keys()], (stack) => requestByStack.get(stack) ?? '');
  const awaited = groupByRequest(stacks);
  for (const [id, names] of groupByRequest(lost)) holdUnrestoredStacks(deps, id, names);
  for (const key of store.values(AWAITED_PREFIX).keys())
    if (!awaited.has(key.slice(AWAITED_PREFIX.length))) store.deleteValue(key);
  for (const [id, names] of awaited) {
    const stored = store.value(`${AWAITED_PREFIX}${id}`) as readonly string[] | undefined;
    // This runs on every poll, so write only on change.
    if (stored?.join() !== [...names].sort().join()) store.putValue(`${AWAITED_PREFIX}${id}`, [...names].sort());
  }
}

export function listRequestTargets(request: Request): readonly string[] {
  if (request.kind === 'Recover') return request.stacks.map((name) => request.rename?.[name] ?? name);
  if (request.kind === 'Purge') return [];
  return [request.target ?? request.stack];
}

/**
 * Holds the never-deployed stacks of an unsuccessful request, until the operator decides to deploy them without data.
 */
export function holdUnrestoredStacks({ store, clock }: Dependencies, request: string, stacks: readonly string[]): void {
  for (const stack of stacks) {
    if (store.applied(stack) !== null || store.attempt(stack) !== null) continue;
    store.putHold(stack, createUnrestoredHold(request, stack, clock.nowMs()));
  }
}
