// Reads the removals of request files that the controller has observed. These records outlast a force push, which can
// erase a removal from git.
import { isReachable, REMOVED_FROM_BRANCH, type RequestSnapshot } from '../../core/request/lifecycle.ts';
import type { Ledger } from '../../ports/ledger.ts';

export interface RecordedRemoval {
  /** The tip at which the file was first found missing. */
  readonly commit: string;
  /** Signatures of the request that the controller first saw up to this time no longer count. */
  readonly atMs: number;
}

/** Whether the request had a valid requester signature at some time. */
export const wasSigned = ({ history }: RequestSnapshot): boolean =>
  history.some(({ state }) => state !== 'observed' && state !== 'verifying');

/**
 * Returns the removals of a request whose file is absent at `tip`, including this one. `atMs` defaults to the last
 * change of state, which follows the signatures that caused it and precedes any that arrive with a rename.
 */
export function addRemoval(
  snapshot: RequestSnapshot,
  tip: string,
  atMs = snapshot.sinceMs,
): Readonly<Record<string, RecordedRemoval>> {
  const { subject, state, reason, removedAtCommit, removals = {} } = snapshot;
  if (subject === null || !isReachable(state, 'scheduled') || !wasSigned(snapshot)) return removals;
  if (reason === REMOVED_FROM_BRANCH && Object.hasOwn(removals, subject)) return removals;
  return { ...removals, [subject]: { commit: removedAtCommit ?? tip, atMs } };
}

/** Returns the latest removal of each file, by digest. */
export function readRecordedRemovals(
  ledger: Ledger,
  tip: string,
  presentIds: ReadonlySet<string>,
): ReadonlyMap<string, RecordedRemoval> {
  const removals = ledger
    .snapshots()
    .flatMap((snapshot) =>
      Object.entries(presentIds.has(snapshot.id) ? (snapshot.removals ?? {}) : addRemoval(snapshot, tip)),
    );
  return new Map(removals.sort(([, a], [, b]) => a.atMs - b.atMs));
}
