// The repository of `archives.restic`, as restic reaches it by itself. It holds each tar as one snapshot. Writes are
// refused if the repository's ID has changed.
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { BlobRef } from '../../core/archive/manifest.ts';
import type { ResticLocation } from '../../core/archive/payload.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { BlobRepository, BlobWriter, RepositoryPutResult, SnapshotCopier } from '../../ports/blob-repository.ts';
import { nullIfMissing } from '../files/errno.ts';
import { checkPrivateFile, readEnvironment } from './credential-files.ts';
import type { CopiedTars } from './in-store/copied-tars.ts';
import { pruneRepository } from './prune/prune-repository.ts';
import { putSnapshot } from './put-snapshot.ts';
import { readSnapshot } from './read-snapshot.ts';
import { type DriverSession, RepositoryDriver } from './repository-driver.ts';
import { type RepositoryLock, Restic, type ResticOptions, type ResticSnapshot } from './restic.ts';
import { formatRunTag, formatStackTag } from './snapshot-tags.ts';

export interface ExternalRepositoryOptions extends Omit<ResticOptions, 'environment'> {
  readonly passwordFile: string;
  /** A file of NAME=value lines for restic's storage backend. */
  readonly environmentFile?: string;
  readonly redactor: { add(value: string): void };
  /** The local directory of the records and the lock. For a folder, it must be that of the folder's node `local`. */
  readonly directory: string;
  /** The directory beside the manifests that records the repository's ID. Defaults to `directory`. */
  readonly idDirectory?: string;
  /** Set for a folder, which is pruned as the repository of the node `local`. */
  readonly isFolder?: boolean;
  /** Runs before a writer is opened, and throws to refuse it. */
  readonly beforeAdding?: () => Promise<void>;
}

const ID_FILE = 'repository';
const MAX_PASSWORD_BYTES = 4 * 1024;

export class ExternalRepository extends RepositoryDriver implements BlobRepository {
  readonly trees = null;
  readonly #options: ExternalRepositoryOptions;
  readonly #restic: Restic;
  readonly #idDirectory: string;
  /** Maps the snapshots that this process stored, and that no manifest references yet, to their run IDs. */
  readonly #pendingSnapshots = new Map<string, string>();

  constructor(options: ExternalRepositoryOptions) {
    super('of `archives.restic`', options.directory);
    this.#options = options;
    const { environmentFile, redactor } = options;
    this.#restic = new Restic({ ...options, environment: () => readEnvironment(environmentFile, redactor) });
    this.#idDirectory = options.idDirectory ?? options.directory;
  }

  mayHold({ node }: ResticLocation): boolean {
    return node === undefined;
  }

  async isAbsent(): Promise<boolean> {
    return false;
  }

  async open(signal: AbortSignal): Promise<BlobWriter> {
    const repository = await this.prepare(signal);
    const lock = await this.share(signal);
    await this.#assertUnlocked(signal, ({ isExclusive }) => isExclusive).catch((error: unknown) => {
      lock.release();
      throw error;
    });
    let isClosed = false;
    return {
      openNode: null,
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

  /** Checks that this is the repository of earlier backups, and creates it on first use. Returns its ID. */
  async prepare(signal: AbortSignal): Promise<string> {
    await this.#options.beforeAdding?.();
    await this.checkPrerequisites(signal);
    return await this.withCreatorLock(signal, () => this.#ensureRepository(signal));
  }

  async exists(): Promise<boolean> {
    return (await this.readId(new AbortController().signal)) !== null;
  }

  listSnapshots(signal?: AbortSignal): Promise<readonly ResticSnapshot[]> {
    return this.#restic.listSnapshots(signal);
  }

  async runAlone(given: AbortSignal | undefined, work: (session: DriverSession) => Promise<void>): Promise<void> {
    const signal = given ?? new AbortController().signal;
    await this.#assertUnlocked(signal, () => true);
    await work({ restic: this.#restic, uncached: this.#restic.withoutCache(), signal });
  }

  async readId(signal: AbortSignal): Promise<string | null> {
    await this.checkPrerequisites(signal);
    const id = await this.#restic.readRepositoryId(signal);
    await this.#assertSameRepository(id);
    return id;
  }

  /** Copies those of the snapshots that this repository has. Returns null if it has none of them. */
  async copyTo(destination: CopiedTars, ...[wanted, options]: Parameters<SnapshotCopier>): ReturnType<SnapshotCopier> {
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
    const lock = await this.share(signal);
    try {
      yield* readSnapshot(this.#restic, snapshot, { location, blob }, signal);
    } finally {
      lock.release();
    }
  }

  async markReferenced(locations: readonly ResticLocation[]): Promise<void> {
    for (const { snapshot } of locations) {
      const runId = this.#pendingSnapshots.get(snapshot);
      if (runId === undefined) continue;
      await this.records.delete('running', runId);
      this.#pendingSnapshots.delete(snapshot);
    }
  }

  async markUnreferenced(locations: readonly ResticLocation[]): Promise<void> {
    for (const { snapshot } of locations) await this.records.put('unneeded', snapshot);
  }

  async collect(...[listReferenced, onDeferred]: Parameters<BlobRepository['collect']>): Promise<number> {
    await this.records.adopt(this.#idDirectory);
    return this.#options.isFolder
      ? 0
      : await pruneRepository(this, { listReferenced, mayHold: this.mayHold, onDeferred, freeBytes: async () => null });
  }

  // --- internals

  async #put(
    repository: string,
    source: AsyncIterable<Uint8Array>,
    { stack, signal }: Parameters<BlobWriter['put']>[1],
  ): Promise<RepositoryPutResult> {
    const runId = randomBytes(16).toString('hex');
    await this.records.put('running', runId);
    const { blob, snapshot } = await putSnapshot(this.#restic, source, {
      tags: [formatRunTag(runId), formatStackTag(stack)],
      signal,
    });
    this.#pendingSnapshots.set(snapshot.id, runId);
    return { blob, restic: { repository, snapshot: snapshot.id, tree: snapshot.tree } };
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
    if (recordedId !== null) return id;
    const path = join(this.#idDirectory, ID_FILE);
    await mkdir(this.#idDirectory, { recursive: true, mode: 0o700 });
    await writeFile(`${path}.part`, `${id}\n`, { mode: 0o600, flush: true });
    await rename(`${path}.part`, path);
    return id;
  }

  /** Throws if `id` is not the recorded repository ID. Returns the recorded ID, or null before first use. */
  async #assertSameRepository(id: string | null): Promise<string | null> {
    const path = join(this.#idDirectory, ID_FILE);
    const recordedId = (await readFile(path, 'utf8').catch(nullIfMissing))?.trim() || null;
    if (recordedId === null || id === recordedId) return recordedId;
    const actual = id ?? 'none';
    throw new Fault(
      'REPOSITORY_REFUSED',
      `expected restic repository ${recordedId} at ${this.#options.repository}, but found ${actual}; restore it, or remove ${path} to start with a new repository`,
      { data: { expected: recordedId, found: id } },
    );
  }

  /** Lets restic remove the locks of dead processes, and throws REPOSITORY_LOCKED if a conflicting lock remains. */
  async #assertUnlocked(signal: AbortSignal, isConflicting: (lock: RepositoryLock) => boolean): Promise<void> {
    if (!(await this.#restic.listLocks(signal)).some(isConflicting)) return;
    await this.#restic.unlock(signal);
    const blocking = (await this.#restic.listLocks(signal)).find(isConflicting);
    if (blocking === undefined) return;
    throw new Fault(
      'REPOSITORY_LOCKED',
      `the restic repository is locked by process ${blocking.pid} on ${blocking.hostname} since ${new Date(blocking.atMs).toISOString()}`,
      { data: { hostname: blocking.hostname, pid: blocking.pid } },
    );
  }
}
