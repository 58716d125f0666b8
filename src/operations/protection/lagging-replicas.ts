// Finds the replicas that should have a stack's last archive by now, and do not. It contacts no store.

import { hasElapsed, isInFuture } from '../../core/status/stored-times.ts';
import { formatBackupRunMessage } from '../../state/codecs/backup-run-message.ts';
import type { LastBackup } from '../../state/records/backup.ts';
import { listKnownCopies, toCopyId } from '../../state/store-memory.ts';
import { isReplicaLost } from '../archive/health/checked-stores.ts';
import type { Dependencies } from '../dependencies.ts';

/** How long a running controller may take to copy an archive. */
const GRACE_MS = 60 * 60_000;

export function listLaggingReplicas(
  deps: Dependencies,
  stack: string,
  last: LastBackup,
): readonly { readonly replica: string; readonly sinceMs: number }[] {
  const { archives, state, clock } = deps;
  return (archives?.replicas ?? []).flatMap(({ name: replica }) => {
    const id = toCopyId(replica, last.archive);
    const damagedAtMs = state.archive.copyDamagedAtMs.get(id);
    if (damagedAtMs !== null) return { replica, sinceMs: damagedAtMs };
    if (isReplicaLost(state, replica)) return { replica, sinceMs: last.atMs };
    if (state.archive.replicaCopies.get(id) !== null) return [];
    // After a lost host, only the replica has the last archive.
    if (state.archive.replicaOnlyIds.get(replica)?.includes(last.archive)) return [];
    const sinceMs = findFirstUncopiedMs(deps, stack, replica) ?? last.atMs;
    const isCopying = state.controller.heartbeat.get() !== null && state.archive.replicaFailures.get(replica) === null;
    return isCopying && !hasElapsed(sinceMs, GRACE_MS, clock.nowMs()) ? [] : { replica, sinceMs };
  });
}

/**
 * Returns when the oldest backup that the replica has yet to catch up with ended. The age of the last archive would not
 * do: with frequent backups it is always young, however long the replica has been stuck.
 */
function findFirstUncopiedMs(
  { state, store, clock }: Dependencies,
  stack: string,
  replica: string,
): number | undefined {
  const completeAtMs = state.archive.replicatedAtMs.get(replica) ?? 0;
  const copied = new Set(listKnownCopies(state, replica).map(formatBackupRunMessage));
  const backups = store
    .runs({ stack, outcome: 'succeeded', operations: ['backup'] })
    .filter(({ endedAtMs }) => endedAtMs > completeAtMs && !isInFuture(endedAtMs, clock.nowMs()));
  const newestCopy = backups.findIndex(({ message }) => copied.has(message));
  return (newestCopy < 0 ? backups : backups.slice(0, newestCopy)).at(-1)?.endedAtMs;
}
