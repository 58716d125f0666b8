// Copies missing archives to a replica, fetches them back, repairs each store from the other, and tracks each
// replica's status. It never deletes archives.

import { readManifest } from '../../core/archive/manifest.ts';
import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import type { Replica } from '../../ports/archive-backend.ts';
import type { ArchiveStore, ArchiveStoreEntry } from '../../ports/archive-store.ts';
import type { SnapshotCopier } from '../../ports/blob-repository.ts';
import { parseArchivePin } from '../../state/codecs/archive-pin.ts';
import type { FailingReplica } from '../../state/records/backup.ts';
import { adoptEarlierRemovals, forgetEndedRemovals } from '../../state/removed-archives.ts';
import { recordReplicaEntries } from '../../state/replica-entries.ts';
import type { State } from '../../state/state.ts';
import { listKnownCopies, toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';
import { type ReportBytes, type TransferListeners, withTransferMeter } from '../transfer-meter.ts';
import { type ArchiveCopyResult, copyArchive } from './copy-archive.ts';
import { listSkippedCopies, updateSkippedCopies } from './replica-retention.ts';
import { clearDamage, findDamage, verifyAndRecord } from './verification-records.ts';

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
    has: new Set(listKnownCopies(state, replica.name)),
    skipped: listSkippedCopies(state, replica),
  }));
}

export const isReplicaBehind = (state: State, status: ReplicaStatus, listed: readonly ArchiveStoreEntry[]): boolean =>
  listed.some((entry) => !status.has.has(entry.id) && shouldReplicate(state, entry, status.skipped));

/** Returns true if the replica has an archive that is damaged in the main store. */
export const canRepairMainStore = (
  state: State,
  status: ReplicaStatus,
  listed: readonly ArchiveStoreEntry[],
): boolean => listed.some((entry) => status.has.has(entry.id) && isDamagedInMainStore(state, entry));

const isDamagedInMainStore = (state: State, entry: ArchiveStoreEntry): boolean =>
  entry.kind === 'damaged' ? entry.code === 'ARCHIVE_DAMAGED' : findDamage(state, entry.id) !== null;

/**
 * Whether replicas should get this archive. Safety archives and the `skipped` backups, which the replica would not
 * keep, are left out unless a stack was restored from one, which makes it the last state of that stack.
 */
const shouldReplicate = (state: State, entry: ArchiveStoreEntry, skipped: ReadonlySet<string>): boolean =>
  entry.kind === 'archive'
    ? (entry.purpose === 'backup' && !skipped.has(entry.id)) ||
      parseArchivePin(state.archive.pins.get(entry.id) ?? '')?.kind === 'restored'
    : entry.kind === 'group';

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

/** These errors affect a single archive, so the run continues with the next one. */
const PER_ARCHIVE_ERRORS: ReadonlySet<string> = new Set([
  'ARCHIVE_MISSING',
  'ARCHIVE_DAMAGED',
  'ARCHIVE_INVALID',
  'ARCHIVE_HOSTILE',
  'ARCHIVE_TOO_NEW',
  'ARCHIVE_UNTRUSTED',
]);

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
  for (const id of wanted) {
    signal.throwIfAborted();
    if (failures.some((failure) => failure.id === id)) continue;
    // Give up on an archive that is damaged in both stores, because each retry would download it again.
    if (options.ids === undefined && isCopyDamaged(id) && findDamage(state, id) !== null) {
      failures.push({ id, code: 'ARCHIVE_DAMAGED', message: 'it is damaged in both the main store and the replica' });
      continue;
    }
    const repair = options.ids !== undefined || isCopyDamaged(id);
    if (!replicaIds.has(id) || repair)
      try {
        const copy = { from, to: replica.store, copySnapshots, check, sleep, signal, repair };
        const result = await withTransferMeter(clock, options, (report) =>
          copyArchive(id, {
            ...copy,
            report: (activity, ...bytes) => report(`${replica.name}: ${activity}`, ...bytes),
          }),
        );
        if (isCopyDamaged(id) && result.blobs > 0) await confirmRepair(deps, replica, id, signal);
        sum.blobs += result.blobs;
        sum.sizeBytes += result.sizeBytes;
        sum.manifests += result.manifests;
        if (result.manifests + result.blobs > 0) copied.push(id);
        note(`${replica.name}: archive ${id.slice(0, 12)}: ${result.blobs} blobs copied`);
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
    if (isCopyDamaged(id)) clearDamage(state, id, replica.name);
    const copyId = toCopyId(replica.name, id);
    if (state.archive.replicaCopies.get(copyId) === null) state.archive.replicaCopies.put(copyId, clock.nowMs());
  }
  return { replica: replica.name, ...sum, archives: copied, failures };
}

const isDamage = ({ code }: Fault): boolean => code === 'ARCHIVE_DAMAGED' || code === 'ARCHIVE_MISSING';

async function confirmRepair(
  deps: Dependencies,
  { name, store }: Replica,
  id: string,
  signal: AbortSignal,
): Promise<void> {
  if ((await verifyAndRecord(deps, store, id, signal, name)).wrong.length > 0)
    throw new Fault('ARCHIVE_DAMAGED', 'its copy is still damaged after it was written again');
}

/** Returns the reason why the replica's copy is of no use, or null once the archive is repaired. */
async function repairMainStore(
  deps: Dependencies,
  replica: Replica,
  id: string,
  signal: AbortSignal,
): Promise<Fault | null> {
  try {
    await fetchFromReplica(deps, replica, id, signal);
    return null;
  } catch (error) {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    if (!PER_ARCHIVE_ERRORS.has(fault.code)) throw fault;
    if (isDamage(fault)) await verifyAndRecord(deps, replica.store, id, signal, replica.name).catch(ignoreFault);
    return fault;
  }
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
    done = await replicate(deps, replica, options);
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

/**
 * Copies an archive from a replica to the primary store and repairs damaged blobs. `extraKeys` are trusted for this
 * call only. Throws ARCHIVE_UNTRUSTED or a store's Fault.
 */
export async function fetchFromReplica(
  deps: Dependencies,
  replica: Replica,
  id: string,
  signal: AbortSignal,
  extraKeys: readonly string[] = [],
  report?: ReportBytes,
): Promise<ArchiveCopyResult> {
  const { archives, clock } = deps;
  if (!archives) throw new Fault('USAGE', 'no archive store is configured');
  const to = archives.own ?? archives.store;
  const copied = await copyArchive(id, {
    from: replica.store,
    to,
    check: (bytes, signature) => archives.check(bytes, signature, extraKeys),
    sleep: (ms, sleepSignal) => clock.sleep(ms, sleepSignal),
    signal,
    repair: true,
    report,
  });
  const parsed = readManifest((await to.manifest(id)).bytes);
  const members = parsed.kind === 'group' ? parsed.manifest.members.map((member) => member.archive) : [];
  for (const archiveId of [id, ...members]) deps.state.archive.damagedAtMs.delete(archiveId);
  return copied;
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
