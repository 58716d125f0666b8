// Chooses which requests to summarise: the open ones first, then the most recent.
import { isReachable, isTerminal } from '../../core/request/lifecycle.ts';
import type { Ledger } from '../../ports/ledger.ts';
import type { TrustSnapshot } from '../trust/trust-snapshot.ts';
import type { SummaryInput } from './summarise-request.ts';

/** The limit on how many requests are summarised, because each summary reads an archive and can measure volumes. */
export const MAX_REQUESTS = 200;
/** Anyone who can push can add unsigned requests, which must not crowd out the others. */
const MAX_UNSIGNED_REQUESTS = 20;

/** `trust` is null if the request files could not be evaluated. `only` selects one ID, even beyond the limits. */
export function selectRequests(
  ledger: Ledger,
  trust: TrustSnapshot | null,
  only?: string,
): { readonly selected: readonly SummaryInput[]; readonly omitted: number } {
  const evaluations = new Map(trust?.requests.map(({ id, evaluation }) => [id, evaluation]));
  // Without its evaluation, a pending request would look as if its file had been removed.
  const stored = ledger.snapshots().filter(({ state }) => trust !== null || !isReachable(state, 'scheduled'));
  const snapshots = new Map(stored.map((snapshot) => [snapshot.id, snapshot]));
  const ids = [...new Set([...snapshots.keys(), ...evaluations.keys()])].filter((id) => id === (only ?? id));
  const candidates = ids.map((id) => {
    const snapshot = snapshots.get(id);
    const evaluation = evaluations.get(id) ?? null;
    const isClaimed = ledger.findClaim(id) !== null;
    const isFinished = snapshot !== undefined && isTerminal(snapshot.state);
    const isUnsigned = !isClaimed && evaluation !== null && evaluation.requester === null;
    const isOpen = !isFinished && (isClaimed || evaluation !== null);
    return { id, evaluation, isUnsigned, isOpen, sinceMs: snapshot?.sinceMs ?? Number.MAX_SAFE_INTEGER };
  });
  candidates.sort((a, b) => Number(b.isOpen) - Number(a.isOpen) || b.sinceMs - a.sinceMs);
  let unsigned = 0;
  const selected = candidates
    .filter(({ isUnsigned }) => !isUnsigned || ++unsigned <= MAX_UNSIGNED_REQUESTS)
    .slice(0, MAX_REQUESTS)
    .map(({ id, evaluation }) => ({ id, evaluation }));
  return { selected, omitted: candidates.length - selected.length + (trust?.skippedCount ?? 0) };
}
