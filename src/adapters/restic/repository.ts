// Stores each blob as a restic snapshot. A new snapshot is looked up again before it counts as stored, and reads are
// checked against the manifest's digest. Writes are refused if the repository's ID has changed, and only snapshots with
// a cleanup record are ever removed.
import { hostname } from 'node:os';
import type { BlobRef } from '../../core/archive/manifest.ts';
import type { ResticLocation } from '../../core/archive/payload.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { BlobRepository, BlobWriter, RepositoryPutResult, SnapshotCopier } from '../../ports/blob-repository.ts';
import { asArchiveFault } from '../archive/archive-fault.ts';
import type { HeldLock } from '../archive/store-lock.ts';
import { CleanupRecords } from './cleanup-records.ts';
import { checkPrivateFile, readEnvironment } from './credential-files.ts';
import { putSnapshot } from './put-snapshot.ts';
import { readSnapshot } from './read-snapshot.ts';
import { type RepositoryLock, Restic, type ResticOptions } from './restic.ts';
import { formatRunTag, formatStackTag } from './snapshot-tags.ts';
import type { StoreRepository } from './store-repository.ts';
import { acquireWriterLock, COLLECT_LOCK_TIMEOUT_MS, WRITE_LOCK_TIMEOUT_MS } from './writer-lock.ts';

export interface ResticRepositoryOptions extends Omit<ResticOptions, 'environment'> {
  readonly passwordFile: string;
  /** A file of NAME=value lines for restic's storage backend. */
  readonly environmentFile?: string;
  readonly redactor: { add(value: string): void };
  /**
   * The directory of the cleanup records. It belongs with the archive store whose manifests reference the snapshots.
   */
  readonly directory: string;
  /** Runs before a writer is opened, and throws to refuse it. */
  readonly beforeAdding?: () => Promise<void>;
  readonly nowMs?: () => number;
  /**
   * How long a writer waits for the previous one. The default of 6 hours is safe because no service is quiesced yet.
   */
  readonly lockTimeoutMs?: number;
}

/** restic renews its locks every 5 minutes and treats them as stale after 30. */
const STALE_LOCK_MS = 30 * 60_000;
const MAX_PASSWORD_BYTES = 4 * 1024;

export class ResticRepository implements BlobRepository {
  readonly #options: ResticRepositoryOptions;
  readonly #restic: Restic;
  readonly #records: CleanupRecords;
  /** Maps the snapshots that this process stored, and that no manifest references yet, to their run IDs. */
  readonly #pendingSnapshots = new Map<string, string>();

  constructor(options: ResticRepositoryOptions) {
    this.#options = options;
    const { environmentFile, redactor } = options;
    this.#restic = new Restic({ ...options, environment: () => readEnvironment(environmentFile, redactor) });
    this.#records = new CleanupRecords(options.directory);
  }

  async open(signal: AbortSignal): Promise<BlobWriter> {
    await this.#options.beforeAdding?.();
    const { lock, repository } = await this.#lockRepository(signal, 'append');
    let isClosed = false;
    return {
      put: (source, options) => {
        if (isClosed) throw new Error('cannot store a blob: the restic writer is closed');
        return this.#put(repository, source, options);
      },
      close: () => {
        if (!isClosed) lock.release();
        isClosed = true;
      },
    };
  }

  async checkPrerequisites(signal: AbortSignal | undefined): Promise<void> {
    await checkPrivateFile(this.#options.passwordFile, 'the restic password file', MAX_PASSWORD_BYTES);
    await this.#restic.checkVersion(signal);
  }

  /** Checks that this is the repository of earlier backups, and creates it on first use. It ignores restic's locks. */
  async prepare(signal: AbortSignal): Promise<void> {
    await this.#options.beforeAdding?.();
    await this.checkPrerequisites(signal);
    const lock = await acquireWriterLock(this.#records, signal, WRITE_LOCK_TIMEOUT_MS);
    await this.#ensureRepository(signal).finally(() => lock.release());
  }

  async readId(signal: AbortSignal): Promise<string | null> {
    await this.checkPrerequisites(signal);
    const id = await this.#restic.readRepositoryId(signal);
    await this.#assertSameRepository(id);
    return id;
  }

  /** Copies those of the snapshots that this repository has. Returns null if it has none of them. */
  async copyTo(
    destination: StoreRepository,
    ...[wanted, options]: Parameters<SnapshotCopier>
  ): ReturnType<SnapshotCopier> {
    const { repository, passwordFile, environmentFile, redactor } = this.#options;
    await this.checkPrerequisites(options.signal);
    // On a new host the repository may not exist yet, while the store holds fetched payloads itself.
    const snapshots = await this.#restic.listSnapshots(options.signal).catch(ignoreCodes('REPOSITORY_REFUSED'));
    const available = wanted.filter(({ location }) => snapshots?.some(({ id }) => id === location.snapshot));
    if (available.length === 0) return null;
    const source = { repository, passwordFile, environment: await readEnvironment(environmentFile, redactor) };
    return await destination.copyFrom({ ...source, read: this.read.bind(this) }, available, options);
  }

  async contains(location: ResticLocation, signal?: AbortSignal): Promise<boolean> {
    if (this.#pendingSnapshots.has(location.snapshot)) return true;
    await this.checkPrerequisites(signal);
    return (await this.#restic.findSnapshot(location.snapshot, signal))?.tree === location.tree;
  }

  async *read(location: ResticLocation, blob: BlobRef, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    const data = { snapshot: location.snapshot, digest: blob.digest };
    await this.checkPrerequisites(signal);
    const snapshot = await this.#restic.findSnapshot(location.snapshot, signal);
    if (snapshot === null) {
      const currentId = await this.#restic.readRepositoryId(signal);
      const message =
        currentId === location.repository
          ? `the restic repository no longer contains snapshot ${location.snapshot}`
          : `snapshot ${location.snapshot} is in restic repository ${location.repository}, but the configured repository is ${currentId ?? 'missing'}`;
      throw new Fault('ARCHIVE_MISSING', message, { data });
    }
    yield* readSnapshot(this.#restic, snapshot, { location, blob }, signal);
  }

  async markReferenced(locations: readonly ResticLocation[]): Promise<void> {
    for (const { snapshot } of locations) {
      const runId = this.#pendingSnapshots.get(snapshot);
      if (runId === undefined) continue;
      await this.#records.finishRun(runId);
      this.#pendingSnapshots.delete(snapshot);
    }
  }

  async markUnreferenced(locations: readonly ResticLocation[]): Promise<void> {
    for (const { snapshot } of locations) await this.#records.markUnneeded(snapshot);
  }

  async collect(listReferenced: () => Promise<ReadonlySet<string>>): Promise<number> {
    if ((await this.#records.listUnfinishedRuns()).length + (await this.#records.listUnneeded()).length === 0) return 0;
    const { lock } = await this.#lockRepository(new AbortController().signal, 'exclusive');
    try {
      // The runs that are still recorded as unfinished were abandoned, because an active writer holds the lock until
      // its manifest is stored.
      const abandonedRuns = await this.#records.listUnfinishedRuns();
      const unneeded = new Set(await this.#records.listUnneeded());
      const needed = await listReferenced();
      const abandonedTags = new Set(abandonedRuns.map(formatRunTag));
      const isObsolete = ({ id, tags }: { id: string; tags: readonly string[] }): boolean =>
        !needed.has(id) && (unneeded.has(id) || tags.some((tag) => abandonedTags.has(tag)));
      const obsolete = (await this.#restic.listSnapshots(undefined)).filter(isObsolete).map(({ id }) => id);
      const runId = await this.#records.startRun();
      const onStart = (host: string, pid: number): void => this.#records.recordProcess(runId, host, pid);
      await this.#restic.forget(obsolete, { onStart });
      await this.#restic.prune({ onStart });
      const remaining = new Set((await this.#restic.listSnapshots(undefined)).map(({ id }) => id));
      const notRemoved = obsolete.filter((id) => remaining.has(id));
      if (notRemoved.length > 0)
        throw new Fault(
          'ARCHIVE_FAILED',
          `restic forget reported success, but ${notRemoved.length} of the snapshots still exist`,
          {
            data: { snapshots: notRemoved.slice(0, 20) },
          },
        );
      for (const finishedRun of [...abandonedRuns, runId]) await this.#records.finishRun(finishedRun);
      for (const snapshot of unneeded) await this.#records.clearUnneeded(snapshot);
      return obsolete.length;
    } finally {
      lock.release();
    }
  }

  // --- internals

  async #put(
    repository: string,
    source: AsyncIterable<Uint8Array>,
    { stack, signal }: Parameters<BlobWriter['put']>[1],
  ): Promise<RepositoryPutResult> {
    const runId = await this.#records.startRun().catch((error: unknown) => {
      throw asArchiveFault(error, 'cannot record the start of a restic backup');
    });
    const { blob, snapshot } = await putSnapshot(this.#restic, source, {
      tags: [formatRunTag(runId), formatStackTag(stack)],
      signal,
      onStart: (host, pid) => this.#records.recordProcess(runId, host, pid),
    });
    this.#pendingSnapshots.set(snapshot.id, runId);
    return { blob, restic: { repository, snapshot: snapshot.id, tree: snapshot.tree } };
  }

  async #lockRepository(
    signal: AbortSignal,
    access: 'append' | 'exclusive',
  ): Promise<{ lock: HeldLock; repository: string }> {
    await this.checkPrerequisites(signal);
    const { lockTimeoutMs = WRITE_LOCK_TIMEOUT_MS } = this.#options;
    const lock = await acquireWriterLock(
      this.#records,
      signal,
      access === 'exclusive' ? Math.min(lockTimeoutMs, COLLECT_LOCK_TIMEOUT_MS) : lockTimeoutMs,
    );
    try {
      const repository = await this.#ensureRepository(signal);
      await this.#clearStaleLocks(signal, access);
      return { lock, repository };
    } catch (error) {
      lock.release();
      throw error;
    }
  }

  /**
   * Returns the repository's ID. It runs `restic init` only on first use, so that no second repository is created in
   * the empty mount point of an unmounted disk.
   */
  async #ensureRepository(signal: AbortSignal): Promise<string> {
    const { repository } = this.#options;
    let id = await this.#restic.readRepositoryId(signal);
    const recordedId = await this.#assertSameRepository(id);
    if (id === null) {
      await this.#restic.init(signal);
      id = await this.#restic.readRepositoryId(signal);
    }
    if (id === null)
      throw new Fault('ARCHIVE_FAILED', `restic init reported success, but there is no repository at ${repository}`);
    if (recordedId === null) await this.#records.writeRepositoryId(id);
    return id;
  }

  /** Throws if `id` is not the recorded repository ID. Returns the recorded ID, or null before first use. */
  async #assertSameRepository(id: string | null): Promise<string | null> {
    const recordedId = await this.#records.readRepositoryId();
    if (recordedId === null || id === recordedId) return recordedId;
    const actual = id ?? 'none';
    throw new Fault(
      'REPOSITORY_REFUSED',
      `expected restic repository ${recordedId} at ${this.#options.repository}, but found ${actual}; restore it, or remove ${this.#records.repositoryPath} to start with a new repository`,
      { data: { expected: recordedId, found: id } },
    );
  }

  /**
   * Removes the restic locks of this controller's crashed processes. Throws REPOSITORY_LOCKED for any other conflicting
   * lock.
   */
  async #clearStaleLocks(signal: AbortSignal, access: 'append' | 'exclusive'): Promise<void> {
    const isConflicting = (lock: RepositoryLock): boolean => access === 'exclusive' || lock.isExclusive;
    const locks = (await this.#restic.listLocks(signal)).filter(isConflicting);
    if (locks.length === 0) return;
    const ownProcesses = await this.#records.listProcesses();
    const nowMs = this.#options.nowMs?.() ?? Date.now();
    const isOwnStaleLock = ({ hostname: host, pid, atMs }: RepositoryLock): boolean =>
      host === hostname()
        ? !isRunning(pid) || nowMs - atMs > STALE_LOCK_MS
        : ownProcesses.has(`${host} ${pid}`) && nowMs - atMs > STALE_LOCK_MS;
    const [blocking] = locks.filter((lock) => !isOwnStaleLock(lock));
    if (blocking === undefined) {
      await this.#restic.unlock(signal);
      return;
    }
    throw new Fault(
      'REPOSITORY_LOCKED',
      `the restic repository is locked by process ${blocking.pid} on ${blocking.hostname} since ${new Date(blocking.atMs).toISOString()}`,
      { data: { hostname: blocking.hostname, pid: blocking.pid } },
    );
  }
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
