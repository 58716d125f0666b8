// Keeps new stacks from being deployed empty while their approved restore is pending, or after it failed or was
// cancelled.
import { asFault } from '../../core/fault.ts';
import { isClaimed } from '../../core/request/lifecycle.ts';
import { listRequestTargets } from '../../core/spec/kinds/request.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import { listRestoreTargets } from '../../state/request-subjects.ts';
import type { Dependencies } from '../dependencies.ts';
import { NO_PENDING_RESTORES, type PendingRestores } from '../reconcile/current-hold.ts';
import { createUnrestoredHold } from '../reconcile/request-holds.ts';
import { loadTrustSnapshot } from '../trust/trust-snapshot.ts';

/** Read-only, and never throws. A read failure is returned as `unknown`, because any stack could be affected. */
export async function findPendingRestores(deps: Dependencies, tip: string): Promise<PendingRestores> {
  if (!deps.trust?.anchor) return NO_PENDING_RESTORES;
  const stacks = new Map<string, string>();
  const lost = new Map<string, string>();
  try {
    const { requests, ledger } = await loadTrustSnapshot(deps, tip);
    // A request that has lost its premise is refused, although its signatures are still valid.
    for (const { id, evaluation } of requests)
      if (evaluation.request !== null && isAuthorised(evaluation) && ledger.snapshot(id)?.state !== 'refused')
        for (const stack of listRequestTargets(evaluation.request)) stacks.set(stack, id);
    // Running and interrupted requests have used up their signatures, so they no longer evaluate as ready.
    for (const { id } of ledger.snapshots().filter(isClaimed)) {
      const work = deps.state.request.intents.get(id);
      if (work !== null) for (const stack of listRestoreTargets(work)) stacks.set(stack, id);
    }
    for (const [id, names] of deps.state.request.awaitedStacks.entries()) {
      // A successful request needs no hold, and a running request places its own holds if it fails.
      if (ledger.snapshot(id)?.state === 'succeeded' || deps.state.request.intents.get(id) !== null) continue;
      for (const stack of names) if (!stacks.has(stack)) lost.set(stack, id);
    }
    return { stacks, abandoned: lost, unknown: null };
  } catch (error) {
    return { stacks, abandoned: new Map(), unknown: deps.redact(asFault(error, 'GIT_UNREACHABLE').message) };
  }
}

/**
 * Whether the request has the signatures that it needs to run. One that is only blocked by a duplicate of its file
 * counts too, because anyone can push a duplicate, and removing it unblocks the request.
 */
const isAuthorised = ({ state, reason, requester, missing }: RequestEvaluation): boolean =>
  state === 'ready' || state === 'scheduled' || (reason === 'request-copied' && requester !== null && missing === 0);

/** Stores the pending restores. Stacks whose restore was cancelled are held first, so that they never deploy empty. */
export function recordPendingRestores(deps: Dependencies, { stacks, abandoned: lost, unknown }: PendingRestores): void {
  const { state } = deps;
  if (unknown !== null) return;
  const groupByRequest = (requestByStack: ReadonlyMap<string, string>): ReadonlyMap<string, readonly string[]> =>
    Map.groupBy([...requestByStack.keys()], (stack) => requestByStack.get(stack) ?? '');
  const awaited = groupByRequest(stacks);
  for (const [id, names] of groupByRequest(lost)) holdUnrestoredStacks(deps, id, names);
  for (const id of state.request.awaitedStacks.entries().keys())
    if (!awaited.has(id)) state.request.awaitedStacks.delete(id);
  for (const [id, names] of awaited) {
    const stored = state.request.awaitedStacks.get(id);
    // This runs on every poll, so write only on change.
    if (stored?.join() !== [...names].sort().join()) state.request.awaitedStacks.put(id, [...names].sort());
  }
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
