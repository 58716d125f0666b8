// Lists, shows, verifies, prunes, exports and imports the archives of one store.

import type { FailedDrill } from '../../core/archive/failed-drill.ts';
import {
  listManifestBlobs,
  type Manifest,
  type ParsedArchive,
  type ParsedGroup,
  readManifest,
} from '../../core/archive/manifest.ts';
import type { RetentionDecision } from '../../core/archive/retention.ts';
import { createNoArchiveFault, type SelectableArchive, selectArchive } from '../../core/archive/select-archive.ts';
import { mergeMarks, type WholenessMarks } from '../../core/archive/wholeness.ts';
import { asFault, Fault, ignoreCodes } from '../../core/fault.ts';
import { listRequestArchives } from '../../core/spec/kinds/request.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveIntegrity, ArchiveStore, ArchiveStoreEntry, OnBlobBytes } from '../../ports/archive-store.ts';
import { type ArchiveOrigin, createOriginFinder } from '../../state/archive-reasons.ts';
import { indexBackupRuns } from '../../state/codecs/backup-run-message.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { markFailedDrill } from '../../state/failed-drills.ts';
import { findDamage, toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';
import { forgetArchivedImages } from '../images/archive-needs.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import type { ReportBytes } from '../transfer-meter.ts';
import { findArchivesInUse, isRequestFinished } from './archives-in-use.ts';
import { getBackupSettings } from './backup-settings.ts';
import { assertRestorableEntries } from './check-entries.ts';
import { confirmKeptArchives } from './confirm-kept.ts';
import { decideArchives } from './decide-archives.ts';
import { clearRetentionFailures, freeSpace } from './free-space.ts';
import { withPackedFilesListed } from './packed-files.ts';
import { recordRetention } from './record-retention.ts';
import {
  findUnfinishedRecovery,
  findWantedCopies,
  hasOwnRetention,
  type RetainingReplica,
  recordPrunedCopies,
  recordReplicaRetention,
} from './replica-retention.ts';
import { listReplicaStatuses } from './replica-status.ts';
import { requireReplica } from './replicate.ts';
import { clearDamage, clearVerification, verifyAndRecord } from './verification-records.ts';

interface PruneFacts {
  readonly entries: readonly ArchiveStoreEntry[];
  readonly pins: ReadonlyMap<string, string>;
  readonly isScheduled: boolean;
}

// The OpenAPI generator loses the fields of a second base type, so `WholenessMarks` is written out here.
export interface ListedArchive extends ArchiveOrigin {
  readonly listed: ArchiveStoreEntry;
  /** Set if the archive, or a member of the group, is not whole. */
  readonly partial?: true;
  /** Set beside `partial` if the archive, or a member of the group, was taken while data had vanished. */
  readonly vanished?: true;
  /** When the archive last passed `backups verify`, or null if it never has. */
  readonly readAtMs: number | null;
  /** When the archive last passed a drill, or null if it never has. */
  readonly verifiedAtMs: number | null;
  /** Set if the last drill of the archive, or of a member of the group, has failed. */
  readonly failedDrill?: FailedDrill;
  /** When the archive was found damaged in this store, or null if it is not marked as damaged. */
  readonly damagedAtMs: number | null;
  /** How long the backup took, or null if that was not recorded. */
  readonly durationMs: number | null;
  /** The replicas that are known to have a copy. */
  readonly replicas: readonly string[];
  /** The stack that an unreadable archive belongs to, if the state records it. Null for readable archives. */
  readonly wasOf: string | null;
}

export interface ArchiveRemoval {
  readonly id: string;
  /** A description of the archive, for display. */
  readonly what: string;
  /** The consequences of removing the archive. */
  readonly warnings: readonly string[];
}

export class ArchiveCatalog {
  readonly #deps: Dependencies;
  readonly #archives: ArchiveBackend;

  /** The single store that is listed, verified and pruned. It does not fall back to replicas. */
  readonly #archiveStore: ArchiveStore;
  readonly #replica: string | undefined;
  readonly #isReplica: boolean;
  /** The replica, if it has its own `keep`. */
  readonly #retaining: RetainingReplica | null;

  /** Operates on the named replica, or on the primary store by default. */
  constructor(deps: Dependencies, replica?: string) {
    this.#deps = deps;
    if (!deps.archives) throw new Fault('USAGE', 'no archive store is configured');
    this.#replica = replica;
    this.#isReplica = replica !== undefined;
    this.#archives = deps.archives;
    const found = replica === undefined ? undefined : requireReplica(deps, replica);
    this.#retaining = hasOwnRetention(found) ? found : null;
    this.#archiveStore = found?.store ?? deps.archives.own ?? deps.archives.store;
  }

  /**
   * Lists archives, newest first. Unreadable archives pass the `stack` filter, because they may belong to any stack.
   */
  async list(stack?: string): Promise<readonly ListedArchive[]> {
    const entries = await this.#archiveStore.list();
    const replicas = listReplicaStatuses(this.#deps);
    const findStack = entries.some(({ kind }) => kind === 'damaged') ? this.#buildStackLookup(entries) : () => null;
    const findOrigin = createOriginFinder(this.#deps);
    const marks = new Map(entries.map((entry) => [entry.id, entry.kind === 'archive' ? entry : {}]));
    const mark = (entry: ArchiveStoreEntry): WholenessMarks => {
      const ids = entry.kind === 'group' ? entry.members.map(({ archive }) => archive) : [entry.id];
      return mergeMarks(ids.map((id) => marks.get(id) ?? {}));
    };
    return entries
      .filter(
        (entry) =>
          stack === undefined || entry.kind === 'damaged' || (entry.kind === 'archive' && entry.stack === stack),
      )
      .map((listed) => ({
        listed,
        readAtMs: this.#deps.state.archive.verifiedAtMs.get(listed.id),
        ...mark(listed),
        // A partial archive never counts as having passed a drill, even if the state records such a drill.
        verifiedAtMs: mark(listed).partial ? null : this.#deps.state.archive.drilledAtMs.get(listed.id),
        ...markFailedDrill(this.#deps.state, listed),
        damagedAtMs: findDamage(this.#deps.state, listed.id, this.#replica),
        durationMs: this.#deps.state.archive.backupDurationMs.get(listed.id),
        replicas: replicas.filter((replica) => replica.has.has(listed.id)).map((replica) => replica.name),
        wasOf: listed.kind === 'damaged' ? findStack(listed.id) : null,
        ...findOrigin(listed),
      }));
  }

  /**
   * An unreadable manifest may be a group, perhaps from a newer version, that references any of the other archives. One
   * that is known to be a stack's backup pins only the safety archives, which may share restic snapshots with it.
   */
  #pinForUnreadable(entries: readonly ArchiveStoreEntry[], pins: Map<string, string>): void {
    const unreadable = entries.filter((entry) => entry.kind === 'damaged');
    if (unreadable.length === 0) return;
    const findStack = this.#buildStackLookup(entries);
    for (const { id, code } of unreadable) {
      // The duration of a backup is remembered for longer than its run.
      const isKnown = findStack(id) !== null || this.#deps.state.archive.backupDurationMs.get(id) !== null;
      const isBackup = code === 'ARCHIVE_DAMAGED' && isKnown;
      for (const entry of entries)
        if (entry.kind === 'archive' && !pins.has(entry.id) && (!isBackup || entry.purpose === 'safety'))
          pins.set(entry.id, `${id.slice(0, 12)}, which cannot be read`);
    }
  }

  /** Finds an archive's stack without its manifest, using group archives, last-backup records and the run history. */
  #buildStackLookup(entries: readonly ArchiveStoreEntry[]): (id: string) => string | null {
    const { store, state } = this.#deps;
    const known = new Map<string, string>();
    for (const repository of [state.stack.lastPassedDrills, state.stack.lastBackups])
      for (const [stack, { archive }] of repository.entries()) known.set(archive, stack);
    for (const entry of entries)
      if (entry.kind === 'group') for (const { archive, stack } of entry.members) known.set(archive, stack);
    const findInHistory = indexBackupRuns(store.runs({ outcome: 'succeeded', operations: ['backup'] }));
    return (id) => known.get(id) ?? findInHistory(id);
  }

  /**
   * Returns the full ID for the start of an ID, a stack's name or `latest`, which means the newest backup of `stack` if
   * that is given. Throws ARCHIVE_MISSING if nothing matches, and USAGE if the name is invalid or ambiguous.
   */
  async find(name: string, stack?: string): Promise<string> {
    const seen: SelectableArchive[] = [];
    const select = (entries: readonly ArchiveStoreEntry[], replica: string | undefined): string | undefined => {
      const marked = entries.map((entry) => ({
        ...entry,
        damagedAtMs: findDamage(this.#deps.state, entry.id, replica),
      }));
      for (const entry of marked) seen.push(entry);
      return selectArchive(marked, name, stack)?.id;
    };
    const listing = this.#archiveStore.list();
    let id = select((await listing.catch(ignoreCodes('ARCHIVE_STORE_GONE'))) ?? [], this.#replica);
    // The archive may exist only in a replica.
    for (const replica of this.#isReplica ? [] : (this.#archives.replicas ?? []))
      id ??= select(await replica.store.list(), replica.name);
    if (id !== undefined) return id;
    // If the store is gone, throw that error instead of "no such archive", because the store may have had the archive.
    await listing;
    throw createNoArchiveFault(seen, name, stack);
  }

  /** Returns the manifest and its signing key. Throws ARCHIVE_UNTRUSTED if that key is not trusted. */
  async show(id: string): Promise<{ readonly read: ParsedArchive | ParsedGroup; readonly signedBy: string }> {
    const { bytes, signature } = await this.storeToRead.manifest(id);
    return { read: readManifest(bytes), signedBy: this.#archives.check(bytes, signature) };
  }

  /**
   * Returns the manifest with the project files listed that are bundled in packs. Throws if a pack is missing or
   * damaged.
   */
  listPackedFiles(manifest: Manifest): Promise<Manifest> {
    return withPackedFilesListed(this.storeToRead, manifest);
  }

  /**
   * The store from which archives are read: the chosen replica, or else the main store with its fallback to replicas.
   */
  get storeToRead(): ArchiveStore {
    return this.#isReplica ? this.#archiveStore : this.#archives.store;
  }

  /**
   * Checks every digest and records the result. Throws if the archive is intact but cannot be restored, or if it cannot
   * find out which archives share a damaged blob.
   */
  async verify(id: string, signal: AbortSignal, isFull = false, report?: ReportBytes): Promise<ArchiveIntegrity> {
    const { read } = await this.show(id);
    const { state, clock } = this.#deps;
    const verifiedIds = [id, ...(await this.#listGroupMembers(id))];
    // Read all data if the archive or a member of the group is marked as damaged, because a sample could miss the
    // damage and then clear the mark.
    const readsAll = isFull || verifiedIds.some((member) => findDamage(state, member, this.#replica) !== null);
    const payloads = read.kind === 'archive' ? read.manifest.payloads : [];
    const labels = new Map(payloads.map(({ blob, kind, name }) => [blob.digest, `${kind} ${name}`]));
    const onBytes: OnBlobBytes = (digest, ...bytes) =>
      report?.(`verifying ${labels.get(digest) ?? `blob ${digest.slice(0, 12)}`}`, ...bytes);
    const options = { isFull: readsAll, onBytes };
    const verification = await verifyAndRecord(this.#deps, this.#archiveStore, id, signal, this.#replica, options);
    if (verification.wrong.length > 0) return verification;
    for (const verifiedId of verifiedIds) {
      const parsed = readManifest((await this.#archiveStore.manifest(verifiedId)).bytes);
      if (parsed.kind === 'archive')
        await assertRestorableEntries(this.#archives, this.#archiveStore, parsed.manifest, signal);
    }
    for (const verifiedId of verifiedIds) {
      clearDamage(state, verifiedId, this.#replica);
      // `verifiedAtMs` describes the archive in the main store, so verifying a replica does not set it.
      if (!this.#isReplica) state.archive.verifiedAtMs.put(verifiedId, clock.nowMs());
    }
    return verification;
  }

  /**
   * Evaluates each stack's `keep` policy and, if `remove` is set, deletes the expired archives. A stack that git no
   * longer declares keeps the backups that it had. If the settings were recently changed to keep less, a scheduled prune
   * also keeps what the former settings ask for. An error lists the archives that were already deleted.
   */
  async prune(
    snapshot: FleetSnapshot,
    stack: string | undefined,
    remove: boolean,
    { isScheduled = false } = {},
  ): Promise<readonly (RetentionDecision & { readonly stack: string })[]> {
    const entries = await this.#archiveStore.list();
    const pins = new Map<string, string>();
    for (const entry of entries)
      if (entry.kind === 'group')
        for (const member of entry.members)
          pins.set(
            member.archive,
            `group archive ${entry.id.slice(0, 12)} (delete it with \`windlass backups remove\`)`,
          );
    const pin = (found: ReadonlyMap<string, string>): void => {
      for (const [id, reason] of found) pins.set(id, reason);
    };
    pin(await this.#findRequestedArchives(snapshot.revision.commit));
    pin(findArchivesInUse(this.#deps));
    this.#pinForUnreadable(entries, pins);
    const recovery = this.#retaining && findUnfinishedRecovery(this.#deps, snapshot.fleet);
    if (recovery) for (const { id } of entries) pins.set(id, recovery);
    const stacks = new Set(entries.flatMap((entry) => (entry.kind === 'archive' ? entry.stack : [])));
    const decisions: (RetentionDecision & { stack: string })[] = [];
    for (const name of [...stacks].filter((name) => stack === undefined || name === stack)) {
      const found = await this.#decide(snapshot, name, { entries, pins, isScheduled });
      if (remove) await confirmKeptArchives(this.#archiveStore, this.#archives, entries, found);
      decisions.push(...found.map((decision) => ({ ...decision, stack: name })));
    }
    if (!remove) return decisions;
    const removed: string[] = [];
    try {
      const spared = await this.#deleteExpired(decisions, removed);
      for (const [index, { id, stack: owner }] of decisions.entries())
        if (spared.has(id)) decisions[index] = { id, stack: owner, isKept: true, why: [`pinned by ${spared.get(id)}`] };
      if (!this.#isReplica) clearRetentionFailures(this.#deps, stack);
      await freeSpace(this.#deps, this.#archiveStore, this.#replica);
    } catch (error) {
      throw withRemovedArchives(removed, error);
    }
    // This prune worked, so the controller's record of one that failed is outdated.
    if (this.#retaining && !isScheduled && stack === undefined)
      this.#deps.state.archive.replicaPrunes.delete(this.#retaining.name);
    return decisions;
  }

  /**
   * Describes the removal of one archive regardless of `keep`, and performs it if `remove` is set. Removing a group
   * keeps its members. Throws ARCHIVE_MISSING, or ARCHIVE_IN_USE while a request, stack, drill or group needs the
   * archive.
   */
  async removeArchive(
    snapshot: FleetSnapshot,
    id: string,
    remove: boolean,
    why = 'on command',
  ): Promise<ArchiveRemoval> {
    const entries = await this.#archiveStore.list();
    const listed = entries.find((entry) => entry.id === id);
    if (!listed) throw new Fault('ARCHIVE_MISSING', `archive ${id} not found`, { data: { archive: id } });
    const reason =
      (await this.#findRequestedArchives(snapshot.revision.commit)).get(id) ?? findArchivesInUse(this.#deps).get(id);
    const group = entries.find(
      (entry) => entry.kind === 'group' && entry.members.some(({ archive }) => archive === id),
    );
    if (reason !== undefined || group)
      throw new Fault(
        'ARCHIVE_IN_USE',
        `cannot remove archive ${id.slice(0, 12)}: it is in use (${reason ?? `the group archive ${group?.id.slice(0, 12)}`})`,
        { data: { archive: id } },
      );
    const removal = { id, what: describeArchive(listed), warnings: this.#listRemovalWarnings(listed, entries) };
    if (!remove) return removal;
    const existed = await this.#archiveStore.remove(id);
    if (this.#retaining) recordPrunedCopies(this.#deps.state, this.#retaining, [id]);
    this.#recordRemoval(id, existed, listed.kind === 'archive' ? listed.stack : FLEET, `${removal.what}, ${why}`);
    // Another unreadable manifest may block garbage collection. The removal itself has still succeeded.
    try {
      await freeSpace(this.#deps, this.#archiveStore, this.#replica);
      return removal;
    } catch (error) {
      const { code, message, data, help } = asFault(error, 'ARCHIVE_FAILED');
      if (code !== 'ARCHIVE_DAMAGED') throw withRemovedArchives([id], error);
      const warning = this.#deps.redact(`its space is not freed yet: ${message}; ${data['cure'] ?? help}`);
      return { ...removal, warnings: [...removal.warnings, warning] };
    }
  }

  /** Deletes the archives that are not kept, and adds each to `removed`. Returns what still needs the others, by ID. */
  async #deleteExpired(
    decisions: readonly (RetentionDecision & { readonly stack: string })[],
    removed: string[],
  ): Promise<ReadonlyMap<string, string>> {
    const expired = new Map(decisions.filter(({ isKept }) => !isKept).map((decision) => [decision.id, decision]));
    const spared = new Map<string, string>();
    if (expired.size === 0) return spared;
    try {
      await this.#archiveStore.removeMany([...expired.keys()], {
        mayRemove: (id) => {
          // An operation may have started to use the archive while others were deleted.
          const reason = findArchivesInUse(this.#deps).get(id);
          if (reason !== undefined) spared.set(id, reason);
          return reason === undefined;
        },
        onRemoved: (id, existed) => {
          const { stack, why } = expired.get(id)!;
          removed.push(id);
          this.#recordRemoval(id, existed, stack, why.join(', '));
        },
        onRefused: (id) => spared.set(id, 'a group archive that is new, or whose manifest is missing'),
      });
    } finally {
      if (this.#retaining && removed.length > 0) recordPrunedCopies(this.#deps.state, this.#retaining, removed);
    }
    return spared;
  }

  /** Announces the removal of an archive, and deletes the state records about it. */
  #recordRemoval(id: string, existed: boolean, stack: string, why: string): void {
    if (existed) {
      const message = `removed archive ${id.slice(0, 12)}${this.#isReplica ? ` from replica ${this.#replica}` : ''}: ${why}`;
      publishEvent(this.#deps, { stack, level: 'info', reason: 'ArchiveRemoved', message, revision: '' });
    }
    const { state } = this.#deps;
    clearDamage(state, id, this.#replica);
    if (!this.#isReplica && this.#archives.replicas?.length)
      state.archive.removedAtMs.put(id, this.#deps.clock.nowMs(), 'soon');
    forgetArchivedImages(this.#deps, id);
    const { backupDurationMs, reasons, replicaCopies, takenForClients } = state.archive;
    const isElsewhere =
      (this.#isReplica && backupDurationMs.get(id) !== null) ||
      this.#deps.archives?.replicas?.some(
        ({ name }) => name !== this.#replica && replicaCopies.get(toCopyId(name, id)),
      );
    for (const marks of [takenForClients, reasons, state.archive.failedDrills])
      if (marks.get(id) && !isElsewhere) marks.delete(id);
    if (this.#isReplica) return;
    clearVerification(state, id);
    state.archive.backupDurationMs.delete(id);
    for (const repository of [state.stack.lastBackups, state.stack.lastPassedDrills])
      for (const [stack, { archive }] of repository.entries()) if (archive === id) repository.delete(stack);
  }

  #listRemovalWarnings(listed: ArchiveStoreEntry, entries: readonly ArchiveStoreEntry[]): readonly string[] {
    if (listed.kind === 'damaged')
      return ['its manifest is unreadable, so its contents are unknown and it may be a group archive'];
    if (listed.kind === 'group') return ["its member archives remain and become subject to each stack's `keep` policy"];
    const { id, stack } = listed;
    const backups = entries.filter(
      (entry) => entry.kind === 'archive' && entry.stack === stack && entry.purpose === 'backup',
    );
    const remaining = backups.filter((entry) => entry.id !== id);
    const isVerified = (entry: ArchiveStoreEntry): boolean =>
      this.#deps.state.archive.verifiedAtMs.get(entry.id) !== null ||
      this.#deps.state.archive.drilledAtMs.get(entry.id) !== null;
    return [
      ...(remaining.length === 0 ? [`this store has no other backup of ${stack}`] : []),
      ...(remaining.length > 0 && backups[0]?.id === id ? [`it is the newest backup of ${stack}`] : []),
      ...(isVerified(listed) && !remaining.some(isVerified) ? [`it is the only verified backup of ${stack}`] : []),
    ];
  }

  async exportTo(
    id: string,
    path: string,
    signal: AbortSignal,
    report?: ReportBytes,
  ): Promise<{ readonly sizeBytes: number }> {
    const blobs = listManifestBlobs(readManifest((await this.storeToRead.manifest(id)).bytes));
    // A group has no blobs of its own, so its size counts as unknown.
    const totalBytes = blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) || null;
    return await this.#archives.exportTo(id, path, signal, (doneBytes) =>
      report?.('exporting the archive', doneBytes, totalBytes),
    );
  }

  /** `trust` is the public key of another controller. It stays trusted after a successful import. */
  async importFrom(
    path: string,
    trust: string | undefined,
    signal: AbortSignal,
    report?: ReportBytes,
  ): ReturnType<ArchiveBackend['importFrom']> {
    const result = await this.withTrustedKey(trust, (extraKeys) =>
      this.#archives.importFrom(path, signal, extraKeys, (step, ...bytes) => report?.(`${step} the archive`, ...bytes)),
    );
    // The import rewrote and verified every blob.
    for (const id of [result.id, ...result.archives]) this.#deps.state.archive.damagedAtMs.delete(id);
    return result;
  }

  /** Runs `work` with another controller's key trusted. The key is saved only on success, in case it was a mistake. */
  async withTrustedKey<T>(key: string | undefined, work: (extraKeys: readonly string[]) => Promise<T>): Promise<T> {
    if (key === undefined) return await work([]);
    if (!/^[A-Za-z0-9+/]{43}=$/.test(key)) throw new Fault('USAGE', 'invalid signing key: expected 32 bytes in base64');
    const result = await work([key]);
    this.#trustKey(key);
    return result;
  }

  #trustKey(key: string): void {
    const { state } = this.#deps;
    const known = state.archive.trustedKeys.get() ?? [];
    state.archive.trustedKeys.put([...new Set([...known, key])]);
  }

  /**
   * Decides which archives of the stack stay in this store. A replica's own `keep` takes the place of the stack's, so
   * that no commit can shorten the replica's retention.
   */
  async #decide(
    snapshot: FleetSnapshot,
    stack: string,
    { entries, pins: sharedPins, isScheduled }: PruneFacts,
  ): Promise<readonly RetentionDecision[]> {
    const deps = this.#deps;
    const declared = snapshot.fleet.stacks.get(stack);
    const settings = declared ? getBackupSettings(declared) : {};
    const stored = entries.flatMap((archive) =>
      archive.kind === 'archive' && archive.stack === stack
        ? { archive, store: this.#archiveStore, replica: this.#replica }
        : [],
    );
    const nowMs = deps.clock.nowMs();
    const replica = this.#retaining;
    // A stack that runs on after its removal from git still gets backups, which would fill the store. Only those expire.
    const removedAtMs = declared ? undefined : deps.state.stack.backupSchedules.get(stack)?.undeclaredSinceMs;
    const runsOn = removedAtMs !== undefined;
    const pins = new Map(sharedPins);
    for (const { archive } of stored)
      if (runsOn && archive.madeAtMs < removedAtMs) pins.set(archive.id, 'the removal of its stack from git');
    if (replica === null) {
      if (isScheduled && !runsOn) recordRetention(deps, stack, settings, snapshot.revision.commit);
      const { retention, unscheduledRetention } = deps.state.archive;
      const history = (settings.schedule === undefined && !runsOn ? unscheduledRetention : retention).get(stack);
      const former = (isScheduled && history?.former) || [];
      const keep = runsOn ? history?.current?.keep : settings.keep;
      const rules = { keep: keep ?? null, former, pins, nowMs, sparesOthers: false };
      return await decideArchives(deps, this.#archives, stored, rules);
    }
    const former = isScheduled && declared ? recordReplicaRetention(deps, replica, stack, settings) : [];
    const rules = { keep: declared || runsOn ? replica.keep : null, former, pins, nowMs, sparesOthers: true };
    const decisions = await decideArchives(deps, this.#archives, stored, rules);
    if (decisions.every(({ isKept }) => isKept)) return decisions;
    const listings = { main: await (this.#archives.own ?? this.#archives.store).list(), copies: entries };
    const wanted = await findWantedCopies(deps, this.#archives, replica, stack, listings);
    return decisions.map(({ id, isKept, why }) =>
      !isKept && wanted.has(id)
        ? { id, isKept: true, why: ['needed together with the archives of the main store'] }
        : { id, isKept, why },
    );
  }

  /**
   * Finds the archives that pending requests name, whether the requests are merged or not. Throws if the requests are
   * unreadable, since no removal is safe then.
   */
  async #findRequestedArchives(tip: string): Promise<ReadonlyMap<string, string>> {
    const requested = new Map<string, string>();
    if (!this.#deps.trust?.anchor) return requested;
    const { loadTrustSnapshot } = await import('../trust/trust-snapshot.ts');
    const { listUnmergedRequests } = await import('../trust/unmerged-requests.ts');
    const trust = await loadTrustSnapshot(this.#deps, tip);
    for (const { id, evaluation } of [...(await listUnmergedRequests(this.#deps, trust)), ...trust.requests]) {
      const { request } = evaluation;
      if (request === null || isRequestFinished(this.#deps, id)) continue;
      for (const archive of listRequestArchives(request))
        for (const kept of [archive, ...(await this.#listGroupMembers(archive))])
          requested.set(kept, `the request ${id}`);
    }
    return requested;
  }

  /** Returns a group's member IDs, also if only a replica has the group. Read errors propagate. */
  async #listGroupMembers(id: string): Promise<readonly string[]> {
    try {
      const parsed = readManifest(
        (await (this.#isReplica ? this.#archiveStore : this.#archives.store).manifest(id)).bytes,
      );
      return parsed.kind === 'group' ? parsed.manifest.members.map((member) => member.archive) : [];
    } catch (error) {
      if (asFault(error, 'ARCHIVE_FAILED').code === 'ARCHIVE_MISSING') return [];
      // Prune deletes nothing while a manifest is listed as damaged, so the members are safe.
      if ((await this.#archiveStore.list()).some((entry) => entry.id === id && entry.kind === 'damaged')) return [];
      throw error;
    }
  }
}

function describeArchive(listed: ArchiveStoreEntry): string {
  if (listed.kind === 'damaged') return `an unreadable archive: ${listed.why}`;
  const createdAt = new Date(listed.madeAtMs).toISOString();
  return listed.kind === 'group'
    ? `the archive of group ${listed.group}, created ${createdAt}, with ${listed.members.length} members`
    : `the ${listed.purpose} archive of ${listed.stack}, created ${createdAt}`;
}

/** Adds the deleted archives to an error, so that the operator does not assume that they still exist. */
function withRemovedArchives(removed: readonly string[], error: unknown): unknown {
  if (removed.length === 0) return error;
  const { code, message, data } = asFault(error, 'ARCHIVE_FAILED');
  const names = removed.map((id) => id.slice(0, 12)).join(', ');
  const summary = `removed ${removed.length === 1 ? 'archive' : 'archives'} ${names}`;
  return new Fault(code, `${summary}, but a later step failed: ${message}`, {
    data: { ...data, removed },
    cause: error,
  });
}
