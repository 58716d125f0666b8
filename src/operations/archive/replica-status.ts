// Tells which archives each replica has and lacks. It reads only the stored state.

import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { parseArchivePin } from '../../state/codecs/archive-pin.ts';
import type { FailingReplica } from '../../state/records/backup.ts';
import type { State } from '../../state/state.ts';
import { findDamage, listKnownCopies } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';
import { getStoreDamage, isReplicaLost } from './health/checked-stores.ts';
import { listSkippedCopies } from './replica-retention.ts';

export interface ReplicaStatus {
  readonly name: string;
  /** When replication last succeeded, or null if it never has. */
  readonly lastMs: number | null;
  readonly failing: FailingReplica | null;
  /** The IDs of the archives that the replica is known to have. */
  readonly has: ReadonlySet<string>;
  /** The IDs of the archives that the replica does not get, because it would not keep them. */
  readonly skipped: ReadonlySet<string>;
}

/** Reads only the stored state and contacts no replica. */
export function listReplicaStatuses({
  archives,
  state,
}: Pick<Dependencies, 'archives' | 'state'>): readonly ReplicaStatus[] {
  return (archives?.replicas ?? []).map((replica) => ({
    name: replica.name,
    lastMs: state.archive.replicatedAtMs.get(replica.name),
    failing: state.archive.replicaFailures.get(replica.name),
    has: new Set(isReplicaLost(state, replica.name) ? [] : listKnownCopies(state, replica.name)),
    skipped: listSkippedCopies(state, replica),
  }));
}

export const isReplicaBehind = (state: State, status: ReplicaStatus, listed: readonly ArchiveStoreEntry[]): boolean =>
  listed.some(
    (entry) =>
      !status.has.has(entry.id) && shouldReplicate(state, entry, status.skipped) && canBeCopied(state, entry.id),
  );

/** False if an inspection of the main store has shown that the archive lacks data. */
export const canBeCopied = (state: State, id: string): boolean =>
  findDamage(state, id) === null || !getStoreDamage(state, undefined).archives.includes(id);

/** Returns true if the replica has an archive that is damaged in the main store. */
export const canRepairMainStore = (
  state: State,
  status: ReplicaStatus,
  listed: readonly ArchiveStoreEntry[],
): boolean => listed.some((entry) => status.has.has(entry.id) && isDamagedInMainStore(state, entry));

export const isDamagedInMainStore = (state: State, entry: ArchiveStoreEntry): boolean =>
  entry.kind === 'damaged' ? entry.code === 'ARCHIVE_DAMAGED' : findDamage(state, entry.id) !== null;

/**
 * Whether replicas should get this archive. Safety archives and the `skipped` backups, which the replica would not
 * keep, are left out unless a stack was restored from one, which makes it the last state of that stack.
 */
export const shouldReplicate = (state: State, entry: ArchiveStoreEntry, skipped: ReadonlySet<string>): boolean =>
  entry.kind === 'archive'
    ? (entry.purpose === 'backup' && !skipped.has(entry.id)) ||
      parseArchivePin(state.archive.pins.get(entry.id) ?? '')?.kind === 'restored'
    : entry.kind === 'group';
