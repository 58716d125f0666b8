// Carries the outcomes of executed requests over to a restored controller. Its new ledger ignores their signatures, so
// they would otherwise read as refused or expired. An outcome is a final state, and so can never make a request run.
import { hasRun, type RequestSnapshot } from '../../core/request/lifecycle.ts';
import { parseRequestTrigger } from '../../core/request/run-trigger.ts';
import { parseRequestSuccess } from '../../state/codecs/request-event.ts';
import type { Dependencies } from '../dependencies.ts';

/** A backup has at most this many events. */
const MAX_EVENTS = 10_000;
const REQUEST_OPERATIONS: readonly string[] = ['restore', 'recover', 'purge', 'upgrade', 'clone', 'move'];

export function listOutcomes({ trust }: Dependencies): readonly RequestSnapshot[] {
  try {
    return trust?.ledger?.snapshots().filter(hasRun) ?? [];
  } catch {
    // An unreadable ledger must not stop the backups of the keys and the vault. The history still has the successes.
    return [];
  }
}

/** Call this while the state still has the plans of the requests that were running. */
export function inheritOutcomes(deps: Dependencies, saved: readonly RequestSnapshot[]): void {
  // The ledger keeps the first outcome that it gets for a request.
  for (const snapshot of [...saved, ...findSuccessesInHistory(deps)]) deps.trust?.ledger?.inheritOutcome(snapshot);
}

/** The backups of earlier releases have no outcomes. Events have more detail, and runs often go further back. */
function* findSuccessesInHistory({ store, state }: Dependencies): Generator<RequestSnapshot> {
  for (const event of store.events({ limit: MAX_EVENTS })) {
    const success = parseRequestSuccess(event);
    if (success) yield createSuccess(success.id, success.detail, event.atMs);
  }
  const byRequest = Map.groupBy(store.runs({}), ({ trigger }) => parseRequestTrigger(trigger));
  for (const [id, runs] of byRequest) {
    if (id === null || state.request.intents.get(id) !== null) continue;
    const own = runs.find(({ operation }) => REQUEST_OPERATIONS.includes(operation));
    if (own && runs.every(({ outcome }) => outcome === 'succeeded')) yield createSuccess(id, '', own.endedAtMs);
  }
}

function createSuccess(id: string, detail: string, atMs: number): RequestSnapshot {
  const end = { state: 'succeeded', reason: 'done' } as const;
  return { chart: 1, id, subject: null, ...end, detail, sinceMs: atMs, history: [{ ...end, atMs }] };
}
