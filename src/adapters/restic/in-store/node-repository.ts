// A restic repository whose files Windlass serves to restic: one inside an archive store, or in the folder of
// `archives.restic`. Windlass can therefore also read those files itself, and clean up after a crash.

import type { ResticLocation } from '../../../core/archive/payload.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../../core/fault.ts';
import type { ListingFreshness } from '../../../ports/file-cache.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import type { HeldLock } from '../../archive/store-lock.ts';
import { withCache, withPackListing } from '../cached-files.ts';
import { type Examination, RepositoryHealth, toPackPath } from '../health/repository-health.ts';
import { type RunOnView, setAsidePacks } from '../health/set-aside-packs.ts';
import { listSizes } from '../health/stored-file.ts';
import { RepositoryDriver } from '../repository-driver.ts';
import { ID, TEMP_FOLDER } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { OWN_TAG, type ResticSnapshot } from '../restic.ts';
import { type SessionOptions, StoreSession } from '../store-session.ts';
import { createRepository } from './create-repository.ts';
import { removeDeadLocks } from './dead-locks.ts';
import { indexLeftoverPacks } from './index-packs.ts';

const PROBE = `${TEMP_FOLDER}probe`;
/** How long a repair waits for the repository's other users. */
const REPAIR_WAIT_MS = 15_000;

/**
 * Whether the snapshot is the one at `location`, or a copy of it. restic gives a copy a new ID, and keeps the first in
 * `original`.
 */
export const isSnapshotAt = ({ id, original, tree }: ResticSnapshot, location: ResticLocation): boolean =>
  (id === location.snapshot || original === location.snapshot) && tree === location.tree;

export interface NodeOptions extends SessionOptions {
  /** The local directory of the records and locks. */
  readonly directory: string;
  /** Replaces the default way to create the repository, which sets no password. */
  readonly create: ((signal: AbortSignal) => Promise<void>) | undefined;
  /** Set in the folder of `archives.restic`, where the operator may keep snapshots of their own. */
  readonly isExternal: boolean;
}

export class NodeRepository extends RepositoryDriver<StoreSession> {
  /** The session options for restic commands that run under the lock from `share`. */
  readonly options: SessionOptions;
  readonly health: RepositoryHealth;
  readonly #files: RepositoryFiles;
  readonly #createOther: NodeOptions['create'];
  readonly isExternal: boolean;

  constructor({ directory, create, isExternal, ...options }: NodeOptions) {
    super(options.files.url, directory);
    this.isExternal = isExternal;
    this.#createOther = create;
    this.#files = options.files;
    this.options = { ...options, files: this.#recordLocks('shared-lock', this.#hideDamaged()) };
    this.health = new RepositoryHealth(options, this.records, !isExternal);
  }

  async exists(): Promise<boolean> {
    return (await this.#files.getSize('config')) !== null;
  }

  /** Returns the ID of the snapshot or of its copy, or null. */
  async find(location: ResticLocation, signal?: AbortSignal): Promise<string | null> {
    const key = await this.health.openKey();
    if (key === null) return null;
    const own = await key.readSnapshot(location.snapshot).catch(async (error: unknown) => {
      ignoreCodes('ARCHIVE_DAMAGED')(error);
      await this.health.checkFile(`snapshots/${location.snapshot}`);
      return null;
    });
    if (own?.tree === location.tree) return own.id;
    return (await this.listSnapshots(signal, key)).find((snapshot) => isSnapshotAt(snapshot, location))?.id ?? null;
  }

  /** Leaves out the snapshots whose files read wrong. */
  async listSnapshots(signal?: AbortSignal, key?: RepositoryKey): Promise<readonly ResticSnapshot[]> {
    const damaged = await this.health.listDamaged('snapshots/');
    const snapshots = await (key ?? (await RepositoryKey.open(this.#files))).listSnapshots(signal);
    return snapshots.filter(({ id }) => !damaged.includes(`snapshots/${id}`));
  }

  /** Takes the shared lock for a reader. If the snapshot has lacked data, it first looks whether that data is back. */
  async shareForReading({ tree }: ResticLocation, signal = new AbortController().signal): Promise<HeldLock> {
    if ((await this.health.readRecord()).brokenTrees.includes(tree))
      await this.tend(signal, 'fresh').catch(ignoreFault);
    return await this.share(signal);
  }

  /**
   * Takes the shared lock for a writer. First it creates the repository if that is missing, or repairs what a crash or
   * damage has left.
   */
  async shareForWriting(signal: AbortSignal, model?: RepositoryFiles): Promise<HeldLock> {
    const key = await this.health.openKey();
    if (key === null) await this.#create(model, signal);
    // Another controller may be writing, or the credentials may not delete. The repair is then tried next time, and
    // `assertWhole` refuses a snapshot that needs the lost data.
    else
      await this.#tend(key, withCache(this.#files), signal).catch(ignoreCodes('REPOSITORY_LOCKED', 'ARCHIVE_DENIED'));
    const lock = await this.share(signal);
    try {
      await this.#removeOwnLocks('exclusive-lock');
      await removeDeadLocks(this.options.files, this.records, 'exclusive');
    } catch (error) {
      lock.release();
      throw error;
    }
    return lock;
  }

  /** `view` changes which files restic sees, and what becomes of its changes. */
  async runAlone(
    signal: AbortSignal | undefined,
    work: (session: StoreSession) => Promise<void>,
    view = (files: RepositoryFiles): RepositoryFiles => files,
  ): Promise<void> {
    await this.#removeStaleLocks();
    const files = this.#recordLocks('exclusive-lock', view(this.#files));
    await StoreSession.use({ ...this.options, files }, signal, work);
  }

  /** Makes the repairs that a writer would, for a check of the store. */
  async tend(signal: AbortSignal, freshness: ListingFreshness): Promise<void> {
    const key = await this.health.openKey();
    if (key === null) return;
    await removeDeadLocks(this.options.files, this.records, 'exclusive');
    await this.health.retryStrayPacks(signal);
    await this.#tend(key, withPackListing(this.#files, freshness), signal);
  }

  /**
   * Adds the intact packs to the index and takes lost and damaged ones out of it, because restic reuses exactly the
   * data that its index lists. It deletes no pack. The caller must be inside `holdAlone`.
   */
  async mend(signal: AbortSignal, run: RunOnView = (work, view) => this.runAlone(signal, work, view)): Promise<void> {
    const { health, options, records } = this;
    const key = await RepositoryKey.open(this.#files);
    const runs = await this.#listUnindexedRuns();
    let found = await health.examine(key, signal);
    // Only an examination that knows of a damaged index file counts its packs as unindexed.
    if (found.damaged.some((path) => path.startsWith('index/'))) found = await health.examine(key, signal);
    const work = await this.#chooseRepair(found, signal);
    if (work !== null) {
      await this.#removeStaleLocks();
      await indexLeftoverPacks(options, found.unindexedPacks, signal);
      await health.markStray((await health.examine(key, signal)).unindexedPacks);
      if (work.length > 0) await this.#setAsideDamage(key, run, signal);
    }
    for (const id of runs) await records.put('indexed', id);
  }

  async #setAsideDamage(key: RepositoryKey, run: RunOnView, signal: AbortSignal): Promise<void> {
    const { health, records } = this;
    const stray = (await health.readRecord()).strayPacks.map(toPackPath);
    // If intact index files list every pack, they have all that a damaged one could say.
    if (stray.length === 0) await health.discardDamaged('index/');
    const packs = await health.listDamaged('data/');
    if (packs.length === 0) return;
    if ((await records.read('flag', 'older-packs')) === null)
      await records.put(
        'flag',
        'older-packs',
        [...(await listSizes(withCache(this.#files), 'data/')).keys()].join('\n'),
      );
    const unusable = [...stray, ...(await health.listDamaged('index/'))];
    await setAsidePacks(run, packs, unusable, await records.preparePath('damaged-packs'));
    await health.markStray((await health.examine(key, signal)).unindexedPacks);
  }

  /** Throws ARCHIVE_DAMAGED if the snapshot needs data that is known to be lost. The caller holds the shared lock. */
  async assertWhole({ tree }: ResticLocation, signal = new AbortController().signal): Promise<void> {
    const [damaged] = (await this.health.readRecord()).damaged;
    if (damaged === undefined) return;
    if ((await this.health.selectBroken(await RepositoryKey.open(this.#files), [tree], signal)).size === 0) return;
    const cure = this.isExternal
      ? 'run `restic check --read-data` there, and make the repairs that it names'
      : 'run `windlass backups check` with credentials that may delete, while no backup is running';
    const message = `the snapshot needs data that ${this.url} has lost, such as ${damaged}`;
    throw new Fault('ARCHIVE_DAMAGED', message, { data: { cure } });
  }

  async #tend(key: RepositoryKey, files: RepositoryFiles, signal: AbortSignal): Promise<void> {
    await this.health.storeSpares(key);
    const lock = await this.share(signal);
    const found = await this.health.examine(key, signal, files).finally(() => lock.release());
    const work = await this.#chooseRepair(found, signal);
    if (work === null) return;
    // Unindexed packs are not worth a wait, because they usually belong to a backup that is running.
    const waitMs = work.length > 0 ? REPAIR_WAIT_MS : 0;
    if (!(await this.holdAlone(waitMs, signal, () => this.mend(signal))) && work.length > 0)
      throw new Fault('REPOSITORY_LOCKED', `cannot repair ${this.url} while a backup or a restore uses it`);
  }

  /** Returns the paths of the files to take out, which are none if packs only need indexing, or null to do nothing. */
  async #chooseRepair(
    { damaged, unindexedPacks }: Examination,
    signal: AbortSignal,
  ): Promise<readonly string[] | null> {
    const work = damaged.filter((path) => !path.startsWith('snapshots/'));
    if (work.length + unindexedPacks.length === 0) return null;
    if (await this.#mayRepair(signal)) return work;
    return (await this.#listUnindexedRuns()).length > 0 ? [] : null;
  }

  /**
   * A repair rewrites the index, on which other programs may rely. It is therefore left to
   * the operator if the repository has a snapshot that Windlass did not make, or one that cannot be read to find out.
   */
  async #mayRepair(signal: AbortSignal): Promise<boolean> {
    if (!this.isExternal) return true;
    const key = await RepositoryKey.open(this.#files);
    for (const { name } of await this.#files.list('snapshots/')) {
      signal.throwIfAborted();
      if (!ID.test(name)) continue;
      const snapshot = await key.readSnapshot(name).catch(ignoreCodes('ARCHIVE_DAMAGED'));
      if (!snapshot?.tags.includes(OWN_TAG)) return false;
    }
    return true;
  }

  async #listUnindexedRuns(): Promise<readonly string[]> {
    const indexed = await this.records.list('indexed');
    return (await this.records.list('running')).filter((run) => !indexed.includes(run));
  }

  async #create(model: RepositoryFiles | undefined, signal: AbortSignal): Promise<void> {
    await this.withCreatorLock(signal, async () => {
      if (!(await this.exists())) await (this.#createOther?.(signal) ?? createRepository(this.options, model, signal));
    });
    await this.health.storeSpares(await RepositoryKey.open(this.#files));
  }

  /** restic gives up at an index or snapshot file that reads wrong, so backups, copies and reads are not shown one. */
  #hideDamaged(): RepositoryFiles {
    if (this.isExternal) return this.#files;
    return {
      ...this.#files,
      list: async (folder) => {
        const { damaged } = await this.health.readRecord();
        return (await this.#files.list(folder)).filter(({ name }) => !damaged.includes(folder + name));
      },
    };
  }

  /**
   * Wraps the repository's files to record each lock that restic writes, so that it can be removed after a crash.
   * restic would respect the lock of a killed process for half an hour, unless the lock has the same host name. It also
   * records that the store is full, which a prune cannot measure in a bucket.
   */
  #recordLocks(kind: 'shared-lock' | 'exclusive-lock', files: RepositoryFiles): RepositoryFiles {
    const toLockId = (path: string): string | undefined => /^locks\/(.+)/.exec(path)?.[1];
    return {
      ...files,
      write: async (path, bytes) => {
        const id = toLockId(path);
        // Credentials that may not delete could never release an exclusive lock, and must fail before they take one.
        if (id && kind === 'exclusive-lock')
          await files.write(PROBE, Buffer.from('\n')).then(() => files.remove(PROBE));
        if (id) await this.records.put(kind, id);
        await files.write(path, bytes).catch(async (error: unknown) => {
          const isFull = error instanceof Fault && error.code === 'ARCHIVE_NO_SPACE';
          if (isFull) await this.records.put('flag', 'full').catch(ignoreFault);
          throw error;
        });
      },
      remove: async (path) => {
        const id = toLockId(path);
        await files.remove(path).catch(async (error: unknown) => {
          const isDenied = error instanceof Fault && error.code === 'ARCHIVE_DENIED';
          if (id && isDenied && kind === 'shared-lock') await this.records.put('released-lock', id);
          throw error;
        });
        if (id) await this.records.delete(kind, id);
      },
      // Where nothing may be deleted, each backup and copy leaves a lock, and every later one would read them all.
      list: async (folder) => {
        const listed = await files.list(folder);
        if (folder !== 'locks/' || kind !== 'shared-lock') return listed;
        const released = new Set(await this.records.list('released-lock'));
        return listed.filter(({ name }) => !released.has(name));
      },
    };
  }

  /** The caller must be inside `holdAlone`. */
  async #removeStaleLocks(): Promise<void> {
    await this.#removeOwnLocks('shared-lock');
    await this.#removeOwnLocks('exclusive-lock');
    await removeDeadLocks(this.options.files, this.records, 'all');
  }

  /**
   * Removes the restic locks that this controller has recorded. The caller must hold a lock on this host which proves
   * that the processes that wrote them have ended.
   */
  async #removeOwnLocks(kind: 'shared-lock' | 'exclusive-lock'): Promise<void> {
    for (const id of await this.records.list(kind)) {
      await this.#files.remove(`locks/${id}`).catch(ignoreCodes('ARCHIVE_DENIED'));
      await this.records.delete(kind, id);
    }
  }
}
