// Copies missing and damaged archives to a replica, and records the result. It never deletes archives.

import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import type { ArchiveBackend, Replica } from '../../ports/archive-backend.ts';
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
import { getMainStore } from './store-presence.ts';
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

/** One replication to one replica, and what it has done so far. */
interface Replication extends ReplicateOptions {
  readonly deps: Dependencies;
  readonly archives: ArchiveBackend;
  readonly replica: Replica;
  readonly replicaIds: Set<string>;
  readonly sum: Record<keyof ArchiveCopyResult, number>;
  readonly copied: string[];
  readonly failures: ReplicationResult['failures'][number][];
}

/** Copies the missing archives, newest first. Progress is stored after each one, so it survives a later error. */
export async function replicate(
  deps: Dependencies,
  replica: Replica,
  options: ReplicateOptions,
): Promise<ReplicationResult> {
  const { archives, state } = deps;
  if (!archives) throw new Fault('USAGE', 'no archive store is configured');
  const { listed, copies, replicaIds } = await compareStores(deps, archives, replica);
  const sum = { blobs: 0, sizeBytes: 0, manifests: 0 };
  const run: Replication = { ...options, deps, archives, replica, replicaIds, sum, copied: [], failures: [] };
  if (options.ids) {
    for (const id of options.ids) if (isWorthTrying(run, id)) await ensureCopy(run, id);
  } else {
    const skipped = await updateSkippedCopies(deps, archives, replica, { main: listed, copies });
    const wanted = listed.filter((entry) => shouldReplicate(state, entry, skipped) || isCopyDamaged(run, entry.id));
    for (const entry of listed) await repairFromReplica(run, entry);
    await copyWanted(run, wanted);
  }
  // Listing the replica reads the new manifests into the cache, so that the next backup does not pay for this backlog.
  if (run.copied.length > 1) await replica.store.list();
  return { replica: replica.name, ...sum, archives: run.copied, failures: run.failures };
}

/** Lists both stores, and updates the records of what the replica has. */
async function compareStores(
  { state, clock }: Dependencies,
  archives: ArchiveBackend,
  replica: Replica,
): Promise<Record<'listed' | 'copies', readonly ArchiveStoreEntry[]> & Pick<Replication, 'replicaIds'>> {
  const startedAtMs = clock.nowMs();
  const listed = await getMainStore(archives).list();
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
  return { listed, copies, replicaIds };
}

const isCopyDamaged = ({ deps, replica }: Replication, id: string): boolean =>
  findDamage(deps.state, id, replica.name) !== null;

async function repairFromReplica(run: Replication, entry: ArchiveStoreEntry): Promise<void> {
  const { deps, replica, replicaIds, signal } = run;
  if (!replicaIds.has(entry.id) || !isDamagedInMainStore(deps.state, entry) || isCopyDamaged(run, entry.id)) return;
  const fault = await repairMainStore(deps, replica, entry.id, signal);
  if (fault) run.failures.push({ id: entry.id, code: fault.code, message: deps.redact(fault.message) });
  else run.note?.(`${replica.name}: archive ${entry.id.slice(0, 12)}: repaired in the main store`);
}

async function copyWanted(run: Replication, wanted: readonly ArchiveStoreEntry[]): Promise<void> {
  const isIntact = (id: string): boolean => !isCopyDamaged(run, id) && findDamage(run.deps.state, id) === null;
  const batches = planBatches(wanted.filter(({ id }) => !run.replicaIds.has(id) && isIntact(id)));
  const onCopied = (id: string, result: ArchiveCopyResult): void => countCopy(run, id, result);
  for (const { id } of wanted) {
    if (!isWorthTrying(run, id)) continue;
    const batch = batches.get(id);
    // The rest of a failed batch is copied one by one, which shows the archive that is at fault.
    if (batch)
      await transfer(run, false, (copy) => copyArchives(batch.stack, batch.ids, copy, onCopied)).catch(toArchiveFault);
    await ensureCopy(run, id);
  }
}

/** An archive that was asked for by its ID is tried despite known damage. Throws if the run is cancelled. */
function isWorthTrying(run: Replication, id: string): boolean {
  run.signal.throwIfAborted();
  if (run.failures.some((failure) => failure.id === id)) return false;
  if (run.ids) return true;
  // Give up on an archive that is damaged in both stores, because each retry would download it again.
  if (isCopyDamaged(run, id) && findDamage(run.deps.state, id) !== null) {
    run.failures.push({ id, code: 'ARCHIVE_DAMAGED', message: 'it is damaged in both the main store and the replica' });
    return false;
  }
  // If the check of the main store has reported that this archive lacks data, copying it could only fail.
  return run.replicaIds.has(id) || canBeCopied(run.deps.state, id);
}

/** Copies or repairs the archive if that is needed, and records that the replica has it. */
async function ensureCopy(run: Replication, id: string): Promise<void> {
  const { deps, replica, signal } = run;
  const repair = run.ids !== undefined || isCopyDamaged(run, id);
  if (!run.replicaIds.has(id) || repair)
    try {
      const result = await transfer(run, repair, (copy) => copyArchive(id, copy));
      if (isCopyDamaged(run, id) && result.blobs > 0) await confirmRepair(deps, replica, id, signal);
      countCopy(run, id, result);
    } catch (error) {
      return await recordFailure(run, id, toArchiveFault(error));
    }
  if (repair && isCopyDamaged(run, id)) clearDamage(deps.state, id, replica.name);
  if (!isCopyDamaged(run, id)) recordCopy(run, id);
}

function transfer<T>(run: Replication, repair: boolean, work: (copy: CopyOptions) => Promise<T>): Promise<T> {
  const { deps, archives, replica, signal } = run;
  // restic snapshots share data without sharing a digest, so damage in one archive can affect any other. If the replica
  // has a damaged archive, each newly copied snapshot is therefore read back.
  const hasDamage = (): boolean => [...run.replicaIds].some((id) => isCopyDamaged(run, id));
  const copySnapshots: SnapshotCopier = async (blobs, { repair }) =>
    (await replica.copySnapshots?.(blobs, { signal, repair: repair || hasDamage() })) ?? null;
  return withTransferMeter(deps.clock, run, (report) =>
    work({
      from: getMainStore(archives),
      to: replica.store,
      copySnapshots,
      check: (bytes, signature) => archives.check(bytes, signature),
      sleep: (ms, sleepSignal) => deps.clock.sleep(ms, sleepSignal),
      signal,
      repair,
      report: (activity, ...bytes) => report(`${replica.name}: ${activity}`, ...bytes),
    }),
  );
}

function recordCopy({ deps: { state, clock }, replica }: Replication, id: string): void {
  const copyId = toCopyId(replica.name, id);
  if (state.archive.replicaCopies.get(copyId) === null) state.archive.replicaCopies.put(copyId, clock.nowMs());
}

function countCopy(run: Replication, id: string, result: ArchiveCopyResult): void {
  run.replicaIds.add(id);
  recordCopy(run, id);
  run.sum.blobs += result.blobs;
  run.sum.sizeBytes += result.sizeBytes;
  run.sum.manifests += result.manifests;
  if (result.manifests + result.blobs > 0) run.copied.push(id);
  run.note?.(`${run.replica.name}: archive ${id.slice(0, 12)}: ${result.blobs} blobs copied`);
}

async function recordFailure(run: Replication, id: string, fault: Fault): Promise<void> {
  const { deps, signal } = run;
  const main = getMainStore(run.archives);
  // The archive was removed from the main store after it was listed.
  if (fault.code === 'ARCHIVE_MISSING' && !run.ids && !(await isStillListed(main, id))) return;
  if (isDamage(fault) && findDamage(deps.state, id) === null)
    await verifyAndRecord(deps, main, id, signal).catch(ignoreFault);
  run.failures.push({ id, code: fault.code, message: deps.redact(fault.message) });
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

/** Rethrows an error that concerns more than one archive, and so ends the run. */
function toArchiveFault(error: unknown): Fault {
  const fault = asFault(error, 'ARCHIVE_FAILED');
  if (!PER_ARCHIVE_ERRORS.has(fault.code)) throw fault;
  return fault;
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
