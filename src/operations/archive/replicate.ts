// Copies missing and damaged archives to a replica, and records the result. It never deletes archives.

import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import type { Replica } from '../../ports/archive-backend.ts';
import type { ArchiveStore, ArchiveStoreEntry } from '../../ports/archive-store.ts';
import type { SnapshotCopier } from '../../ports/blob-repository.ts';
import type { FailingReplica } from '../../state/records/backup.ts';
import { adoptEarlierRemovals, forgetEndedRemovals } from '../../state/removed-archives.ts';
import { recordReplicaEntries } from '../../state/replica-entries.ts';
import { findDamage, listKnownCopies, toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';
import { type TransferListeners, withTransferMeter } from '../transfer-meter.ts';
import { type ArchiveCopyResult, type CopyOptions, copyArchive, copyArchives } from './copy-archive.ts';
import { repairNewDamage } from './health/check-stores.ts';
import { confirmRepair, isDamage, PER_ARCHIVE_ERRORS, repairMainStore } from './repair-archives.ts';
import { updateSkippedCopies } from './replica-retention.ts';
import { canBeCopied, isDamagedInMainStore, shouldReplicate } from './replica-status.ts';
import { clearDamage, verifyAndRecord } from './verification-records.ts';

/** No archive of a batch is off-site before the snapshots of all are, so a batch stays small. */
const BATCH_SIZE = 25;

export interface ReplicationResult extends ArchiveCopyResult {
  readonly replica: string;
  /** Archives and groups that were copied. */
  readonly archives: readonly string[];
  /** The archives that could not be copied. They did not stop the run. */
  readonly failures: readonly { readonly id: string; readonly code: string; readonly message: string }[];
}

export interface ReplicateOptions extends TransferListeners {
  readonly signal: AbortSignal;
  /**
   * Copies and repairs only these archives, which may be safety archives. The default is what the replica would keep.
   */
  readonly ids?: readonly string[];
}

/** Copies the missing archives, newest first. Progress is stored after each one, so it survives a later error. */
export async function replicate(
  deps: Dependencies,
  replica: Replica,
  options: ReplicateOptions,
): Promise<ReplicationResult> {
  const { archives, state, clock } = deps;
  if (!archives) throw new Fault('USAGE', 'no archive store is configured');
  const { signal, note = () => {} } = options;
  const from = archives.own ?? archives.store;
  const startedAtMs = clock.nowMs();
  const listed = await from.list();
  const copies = await replica.store.list();
  const replicaIds = new Set(copies.flatMap((entry) => (entry.kind === 'damaged' ? [] : [entry.id])));
  await replica.encryption?.shareKeys();
  const primaryIds = new Set(listed.map((entry) => entry.id));
  const mainListing = { ids: primaryIds, startedAtMs };
  adoptEarlierRemovals(state, replica.name, copies, mainListing);
  recordReplicaEntries(state, replica.name, copies);
  state.archive.replicaOnlyIds.put(
    replica.name,
    [...replicaIds].filter((id) => !primaryIds.has(id)),
  );
  // Delete the records of archives that either store no longer has.
  for (const id of listKnownCopies(state, replica.name))
    if (!replicaIds.has(id) || !primaryIds.has(id)) state.archive.replicaCopies.delete(toCopyId(replica.name, id));
  forgetEndedRemovals(state, archives.replicas?.map(({ name }) => name) ?? [], mainListing);
  const isCopyDamaged = (id: string): boolean => findDamage(state, id, replica.name) !== null;
  // restic snapshots share data without sharing a digest, so damage in one archive can affect any other. If the replica
  // has a damaged archive, each newly copied snapshot is therefore read back.
  const copySnapshots: SnapshotCopier = async (blobs, { repair }) =>
    (await replica.copySnapshots?.(blobs, { signal, repair: repair || [...replicaIds].some(isCopyDamaged) })) ?? null;
  const skipped = options.ids
    ? new Set<string>()
    : await updateSkippedCopies(deps, archives, replica, { main: listed, copies });
  const wanted =
    options.ids ??
    listed.filter((entry) => shouldReplicate(state, entry, skipped) || isCopyDamaged(entry.id)).map(({ id }) => id);
  const sum = { blobs: 0, sizeBytes: 0, manifests: 0 };
  const copied: string[] = [];
  const failures: { id: string; code: string; message: string }[] = [];
  const check = (bytes: Uint8Array, signature: string): string => archives.check(bytes, signature);
  const sleep = (ms: number, sleepSignal: AbortSignal) => clock.sleep(ms, sleepSignal);
  for (const entry of options.ids ? [] : listed)
    if (replicaIds.has(entry.id) && isDamagedInMainStore(state, entry) && !isCopyDamaged(entry.id)) {
      const fault = await repairMainStore(deps, replica, entry.id, signal);
      if (fault) failures.push({ id: entry.id, code: fault.code, message: deps.redact(fault.message) });
      else note(`${replica.name}: archive ${entry.id.slice(0, 12)}: repaired in the main store`);
    }
  const transfer = <T>(repair: boolean, work: (copy: CopyOptions) => Promise<T>): Promise<T> =>
    withTransferMeter(clock, options, (report) =>
      work({
        from,
        to: replica.store,
        copySnapshots,
        check,
        sleep,
        signal,
        repair,
        report: (activity, ...bytes) => report(`${replica.name}: ${activity}`, ...bytes),
      }),
    );
  const recordCopy = (id: string): void => {
    const copyId = toCopyId(replica.name, id);
    if (state.archive.replicaCopies.get(copyId) === null) state.archive.replicaCopies.put(copyId, clock.nowMs());
  };
  const onCopied = (id: string, result: ArchiveCopyResult): void => {
    replicaIds.add(id);
    recordCopy(id);
    sum.blobs += result.blobs;
    sum.sizeBytes += result.sizeBytes;
    sum.manifests += result.manifests;
    if (result.manifests + result.blobs > 0) copied.push(id);
    note(`${replica.name}: archive ${id.slice(0, 12)}: ${result.blobs} blobs copied`);
  };
  const backlog = new Set(
    wanted.filter((id) => !replicaIds.has(id) && !isCopyDamaged(id) && findDamage(state, id) === null),
  );
  const batches = planBatches(options.ids ? [] : listed.filter(({ id }) => backlog.has(id)));
  for (const id of wanted) {
    signal.throwIfAborted();
    if (failures.some((failure) => failure.id === id)) continue;
    // Give up on an archive that is damaged in both stores, because each retry would download it again.
    if (options.ids === undefined && isCopyDamaged(id) && findDamage(state, id) !== null) {
      failures.push({ id, code: 'ARCHIVE_DAMAGED', message: 'it is damaged in both the main store and the replica' });
      continue;
    }
    // The check of the main store has reported that this archive lacks data, so copying it could only fail.
    if (options.ids === undefined && !replicaIds.has(id) && !canBeCopied(state, id)) continue;
    const batch = batches.get(id);
    if (batch)
      await transfer(false, (copy) => copyArchives(batch.stack, batch.ids, copy, onCopied)).catch(ignoreArchiveError);
    const repair = options.ids !== undefined || isCopyDamaged(id);
    if (!replicaIds.has(id) || repair)
      try {
        const result = await transfer(repair, (copy) => copyArchive(id, copy));
        if (isCopyDamaged(id) && result.blobs > 0) await confirmRepair(deps, replica, id, signal);
        onCopied(id, result);
      } catch (error) {
        const fault = asFault(error, 'ARCHIVE_FAILED');
        if (!PER_ARCHIVE_ERRORS.has(fault.code)) throw fault;
        // The archive was removed from the primary store after it was listed.
        if (fault.code === 'ARCHIVE_MISSING' && options.ids === undefined && !(await isStillListed(from, id))) continue;
        if (isDamage(fault) && findDamage(state, id) === null)
          await verifyAndRecord(deps, from, id, signal).catch(ignoreFault);
        failures.push({ id, code: fault.code, message: deps.redact(fault.message) });
        continue;
      }
    if (repair && isCopyDamaged(id)) clearDamage(state, id, replica.name);
    if (!isCopyDamaged(id)) recordCopy(id);
  }
  // Listing the replica reads the new manifests into the cache, so that the next backup does not pay for this backlog.
  if (copied.length > 1) await replica.store.list();
  return { replica: replica.name, ...sum, archives: copied, failures };
}

interface Batch {
  readonly stack: string;
  readonly ids: readonly string[];
}

/**
 * Returns each batch under the ID of its first archive. A stack's newest archive is copied alone, so that it waits for
 * no other. So is the oldest, because each copy first checks the repository, and thereby what the last batch has added.
 */
function planBatches(backlog: readonly ArchiveStoreEntry[]): ReadonlyMap<string, Batch> {
  const batches = new Map<string, Batch>();
  const archives = backlog.filter((entry) => entry.kind === 'archive');
  for (const [stack, entries] of Map.groupBy(archives, (entry) => entry.stack))
    for (let start = 1; start < entries.length - 2; start += BATCH_SIZE) {
      const ids = entries.slice(start, Math.min(start + BATCH_SIZE, entries.length - 1)).map(({ id }) => id);
      batches.set(ids[0]!, { stack, ids });
    }
  return batches;
}

/** The rest of a failed batch is copied one by one, which shows the archive that is at fault. */
function ignoreArchiveError(error: unknown): void {
  const fault = asFault(error, 'ARCHIVE_FAILED');
  if (!PER_ARCHIVE_ERRORS.has(fault.code)) throw fault;
}

const isStillListed = async (store: ArchiveStore, id: string): Promise<boolean> =>
  (await store.list()).some((entry) => entry.id === id);

/** Replicates and stores the result. `shouldReport` is set for a first failure, a changed error code and a recovery. */
export async function replicateAndRecord(
  deps: Dependencies,
  replica: Replica,
  options: ReplicateOptions,
): Promise<{ readonly done: ReplicationResult | null; readonly fault: Fault | null; readonly shouldReport: boolean }> {
  const { state, clock } = deps;
  const previous = state.archive.replicaFailures.get(replica.name);
  let done: ReplicationResult | null = null;
  let fault: Fault | null = null;
  try {
    await repairNewDamage(deps, replica.name, options);
    done = await replicate(deps, replica, options);
    // Each copy compares the replica's index with its packs, and older archives may need what that has found lost.
    await repairNewDamage(deps, replica.name, options);
    const [first] = done.failures;
    if (first !== undefined)
      fault = new Fault('ARCHIVE_FAILED', `archive ${first.id.slice(0, 12)} could not be copied: ${first.message}`);
  } catch (error) {
    fault = asFault(error, 'ARCHIVE_FAILED');
    if (options.signal.aborted || fault.code === 'CANCELLED') return { done, fault, shouldReport: false };
  }
  if (fault === null) {
    state.archive.replicatedAtMs.put(replica.name, clock.nowMs());
    state.archive.replicaFailures.delete(replica.name);
    return { done, fault, shouldReport: previous !== null };
  }
  const failures = (previous?.failures ?? 0) + 1;
  const failing: FailingReplica = {
    failures,
    sinceMs: previous?.sinceMs ?? clock.nowMs(),
    nextMs: clock.nowMs() + backoffMs(failures, clock.random()),
    code: fault.code,
    message: deps.redact(fault.message),
  };
  state.archive.replicaFailures.put(replica.name, failing);
  return { done, fault, shouldReport: previous?.code !== fault.code };
}

/** Throws USAGE, listing the configured replicas, if the name is unknown. */
export function requireReplica({ archives }: Pick<Dependencies, 'archives'>, name: string): Replica {
  const replicas = archives?.replicas ?? [];
  const found = replicas.find((replica) => replica.name === name);
  if (found) return found;
  const names = replicas.map((replica) => replica.name).join(', ');
  throw new Fault(
    'USAGE',
    names === ''
      ? `unknown replica ${name}: windlass.yaml has no archives.replicas`
      : `unknown replica ${name}; configured replicas: ${names}`,
  );
}
