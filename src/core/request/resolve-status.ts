// Chooses between a request's stored state and its current evaluation, for display.
import type { RequestEvaluation } from '../trust/request/request-evaluation.ts';
import { REMOVED_FROM_BRANCH, type RequestSnapshot, WAITING_REASON } from './lifecycle.ts';

const PENDING_STATES = new Set<string>(['observed', 'verifying', 'awaitingApprovals', 'scheduled']);

/** Returns the stored state of a claimed or finished request, and the current evaluation of a pending one. */
export function resolveRequestStatus(
  snapshot: RequestSnapshot | null,
  evaluation: RequestEvaluation | null,
): { readonly state: string; readonly reason: string; readonly detail: string } {
  const isPastPending = snapshot !== null && !PENDING_STATES.has(snapshot.state);
  if (!isPastPending && evaluation === null && snapshot !== null) {
    const isRecorded = snapshot.reason === REMOVED_FROM_BRANCH;
    const detail = isRecorded ? snapshot.detail : 'the request file is not in the latest commit';
    return { state: 'gone', reason: REMOVED_FROM_BRANCH, detail };
  }
  if (isPastPending || evaluation === null) return snapshot ?? { state: 'unknown', reason: '', detail: '' };
  if (snapshot?.reason === WAITING_REASON && evaluation.state === 'ready') return snapshot;
  return evaluation;
}
