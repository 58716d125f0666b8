// The values that are stored about archives. The ID is the archive's unless a comment gives another.

import type { FailedDrill } from '../../core/archive/failed-drill.ts';
import type { ResticLocation } from '../../core/archive/payload.ts';
import type { ArchiveReason } from '../../core/archive/reason.ts';
import type { RetentionHistory } from '../../core/archive/retention-change.ts';
import type { RestoredVersion } from '../../core/state/revision.ts';
import type { ArchiveStoreEntry, StorePlace } from '../../ports/archive-store.ts';
import type { StateStore } from '../../ports/store.ts';
import type {
  FailingReplica,
  GroupBackupProgress,
  ReplicaPrune,
  ReplicaSkips,
  UnfreedSpace,
} from '../records/backup.ts';
import type { ActiveDrillRecord } from '../records/drill.ts';
import type { ActiveProof } from '../records/dump-proof.ts';
import type { StoreCheck, StoreDamage, StoreSample } from '../records/store-check.ts';
import type { SyntheticCommit } from '../records/synthetic-commit.ts';
import { Repository, SingleValue } from '../repository.ts';

export function defineArchiveScope(store: StateStore) {
  return {
    /** The base64 public keys of other controllers that the operator trusts. */
    trustedKeys: new SingleValue<readonly string[]>(store, 'archive-keys'),
    /** Why the archive must be kept, as written by `formatArchivePin`. */
    pins: new Repository<string>(store, 'archive-pin/'),
    backupDurationMs: new Repository<number>(store, 'archive-took/'),
    /** Marks the backup of a database before a client's update. It is deleted when the archive leaves its last store. */
    takenForClients: new Repository<true>(store, 'archive-for-client/'),
    /** Why the archive was taken. It too is deleted when the archive leaves its last store. */
    reasons: new Repository<ArchiveReason>(store, 'archive-reason/'),
    /** When the archive last passed `backups verify`. */
    verifiedAtMs: new Repository<number>(store, 'archive-verified/'),
    /** When the archive last passed a drill. Only a drill proves that it can be restored. */
    drilledAtMs: new Repository<number>(store, 'archive-drilled/'),
    /** Set while the archive's last drill is a failure. It is deleted when the archive leaves its last store. */
    failedDrills: new Repository<FailedDrill>(store, 'last-drill-failed/'),
    /** What an archive had passed before it was found damaged. Only retention reads this. */
    formerProofs: new Repository<{ readonly wasDrilled: boolean; readonly wasVerified: boolean }>(
      store,
      'archive-former-proofs/',
    ),
    /** When damage was found. A successful verification or import deletes it. */
    damagedAtMs: new Repository<number>(store, 'archive-damaged/'),
    /** The IDs of the images that the archive's stack ran, copied from its manifest. */
    imageIds: new Repository<readonly string[]>(store, 'archive-images/'),

    /** When damage was found in the stack's restic data, by stack. A backup that reads back intact deletes it. */
    resticDamagedAtMs: new Repository<number>(store, 'restic-damaged/'),
    /** Where each store last answered. The ID is `main` or `replica:NAME`. */
    storePlaces: new Repository<StorePlace>(store, 'store-place/'),
    /** The age key that opens an encrypted store with archives, by the same ID. A kit's record has the same `digest`. */
    storeKeys: new Repository<{ readonly digest: string; readonly recipient: string }>(store, 'store-key/'),
    /** The records of the places and disks that do not answer now. See store-places.ts. */
    setAsideRecords: new Repository<unknown>(store, 'store-aside/'),
    /** The digests of an archive's blobs, or the IDs of a group's members. The ID is `STORE DISK ARCHIVE`. */
    archiveNeeds: new Repository<readonly string[]>(store, 'store-needs/'),
    /** An archive's restic snapshots, under the same ID. */
    archiveSnapshots: new Repository<readonly ResticLocation[]>(store, 'store-snapshots/'),
    /** The archives whose missing restic repository the operator has given up. The ID is `STORE LOCATION`. */
    givenUpArchives: new Repository<readonly string[]>(store, 'store-given-up/'),
    /** Some archives that a store held when it was last seen. The ID is `STORE LOCATION`. */
    storeArchives: new Repository<readonly string[]>(store, 'store-held/'),
    /** The stacks that had archives in the main store when all of it could last be listed. */
    listedStacks: new SingleValue<{ readonly location: string; readonly stacks: readonly string[] }>(
      store,
      'store-stacks',
    ),
    /** The blobs and manifests that were found damaged. The ID is `STORE LOCATION DIGEST`. */
    damagedBlobs: new Repository<true>(store, 'blob-damaged/'),
    /** The archives that a store must have, because this host has not removed them. The ID is `STORE LOCATION ARCHIVE`. */
    expectedArchives: new Repository<true>(store, 'store-expected/'),
    /** The ID of these three is `main` or `replica:NAME`. */
    storeChecks: new Repository<StoreCheck>(store, 'store-check/'),
    storeSamples: new Repository<StoreSample>(store, 'store-sample/'),
    storeDamage: new Repository<StoreDamage>(store, 'store-damage/'),

    /** The highest order of any archive, by where it was seen. See archive-order.ts. */
    highestOrderMs: new Repository<number>(store, 'archive-order/'),
    /** The order of the archives that earlier releases dated wrongly, by the message of their run. */
    formerOrderMs: new SingleValue<Readonly<Record<string, number>>>(store, 'archive-former-order'),

    /** The history of each stack's retention. It outlives the stack, whose name may be used again. */
    retention: new Repository<RetentionHistory>(store, 'retention/'),
    /** The same for the time in which a stack has `keep`, but no schedule. */
    unscheduledRetention: new Repository<RetentionHistory>(store, 'unscheduled-retention/'),
    /** The ID is `REPLICA/` for a replica, `/` for the main store, and `/STACK` for one stack's archives there. */
    unfreedSpace: new Repository<UnfreedSpace>(store, 'space-unfreed/'),
    /** The commits that Windlass built from archives to deploy restored stacks, by commit ID. */
    syntheticCommits: new Repository<SyntheticCommit>(store, 'restored/'),
    /** By the ID of a synthetic commit, what it was built from. It outlives that commit, as events and runs do. */
    restoredVersions: new Repository<RestoredVersion>(store, 'restored-version/'),
    /** The blobs of deployed synthetic commits that git lacks, in base64, by digest. Host files stay sealed. */
    restoredBlobs: new Repository<string>(store, 'restored-blob/'),
    /** The finished members of each running group backup, by a random ID. */
    groupBackups: new Repository<GroupBackupProgress>(store, 'grouping/'),
    /** By drill ID. */
    activeDrills: new Repository<ActiveDrillRecord>(store, 'drilling/'),
    /** By the name of the container that replays a dump for a backup. */
    activeProofs: new Repository<ActiveProof>(store, 'proving/'),
    /** When a rehearsal last asked for the drill lease, by node. */
    drillClaims: new Repository<number>(store, 'drill-claim/'),

    /** When replication last succeeded, by replica name. */
    replicatedAtMs: new Repository<number>(store, 'replica-last/'),
    /** The readable archives that the replica is known to have. The ID is `REPLICA/ARCHIVE`. */
    replicaEntries: new Repository<ArchiveStoreEntry>(store, 'replica-entry/'),
    /** When retention or the operator took the archive out of the main store. It is kept while a replica has a copy. */
    removedAtMs: new Repository<number>(store, 'archive-removed/'),
    /** Set once `removedAtMs` also has what earlier versions removed, by replica name. */
    removalsAdopted: new Repository<true>(store, 'replica-removals/'),
    /** The archives that only the replica had at the last replication, by replica name. */
    replicaOnlyIds: new Repository<readonly string[]>(store, 'replica-only/'),
    /** By replica name. */
    replicaFailures: new Repository<FailingReplica>(store, 'replica-failing/'),
    /** By replica name. */
    replicaSkips: new Repository<ReplicaSkips>(store, 'replica-skips/'),
    /** By replica name. */
    replicaPrunes: new Repository<ReplicaPrune>(store, 'replica-pruned/'),
    /** The ID is `REPLICA/STACK`. */
    replicaRetention: new Repository<RetentionHistory>(store, 'replica-retention/'),
    /** When the replica was found to have the archive. The ID is `REPLICA/ARCHIVE`. */
    replicaCopies: new Repository<number>(store, 'replica-has/'),
    /** When the replica's copy was found damaged. The ID is `REPLICA/ARCHIVE`. */
    copyDamagedAtMs: new Repository<number>(store, 'replica-damaged/'),
  } as const;
}

export type ArchiveScope = ReturnType<typeof defineArchiveScope>;
