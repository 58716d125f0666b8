// Runs the restic commands of one prune, once it is known what the kept archives need. Where Windlass serves the
// repository's files, it also helps restic past a full disk.

import { ignoreCodes } from '../../../core/fault.ts';
import type { KeptSnapshot } from '../../../ports/blob-repository.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { NodeRepository } from '../in-store/node-repository.ts';
import type { DriverSession, RepositoryDriver } from '../repository-driver.ts';
import { TEMP_FOLDER } from '../repository-files.ts';
import type { ResticSnapshot } from '../restic.ts';
import type { StoreSession } from '../store-session.ts';
import { FullStoreView } from './full-store.ts';
import { assertNoneLost, assertWhole, isInDoubt, listLostSnapshots, requireSnapshots } from './kept-snapshots.ts';
import { releaseReserve, renewReserve } from './reserve.ts';

/** The share of the free space that new packs may take. The rest is for the new index, and for other programs. */
const PACK_SHARE = 0.75;

export interface PruneTarget {
  readonly url: string;
  /** Returns the store's free space, or null if that is unknown. */
  freeBytes(): Promise<number | null>;
  forget(snapshots: readonly string[]): Promise<void>;
  /** Runs `restic prune` through `work`, perhaps more than once. */
  run(work: (session: DriverSession) => Promise<void>): Promise<void>;
  /** Frees the space that can be had without restic. */
  makeRoom(): Promise<void>;
  /** Call this at the end of the prune, also if it has failed. */
  finish(): Promise<void>;
}

interface PruneFacts extends Pick<PruneTarget, 'freeBytes'> {
  /** Set if the repository has snapshots that Windlass did not make. */
  readonly isShared: boolean;
  readonly kept: readonly KeptSnapshot[];
}

/** The caller must be inside `holdAlone`. */
export function openPruneTarget(repository: RepositoryDriver, facts: PruneFacts): PruneTarget {
  if (repository instanceof NodeRepository) return new ServedTarget(repository, facts);
  return {
    url: repository.url,
    freeBytes: facts.freeBytes,
    forget: (snapshots) => repository.runAlone(undefined, (session) => repository.forget(session, snapshots)),
    async run(work) {
      assertNoneLost(repository, await listLostSnapshots(await repository.listSnapshots(), facts.kept));
      await repository.runAlone(undefined, work);
    },
    makeRoom: async () => {},
    finish: async () => {},
  };
}

class ServedTarget implements PruneTarget {
  readonly url: string;
  readonly freeBytes: PruneTarget['freeBytes'];
  readonly #repository: NodeRepository;
  readonly #files: RepositoryFiles;
  readonly #isShared: boolean;
  readonly #kept: readonly KeptSnapshot[];

  constructor(repository: NodeRepository, { freeBytes, isShared, kept }: PruneFacts) {
    this.#kept = kept;
    this.url = repository.url;
    this.freeBytes = freeBytes;
    this.#repository = repository;
    this.#files = repository.options.files;
    this.#isShared = isShared;
  }

  async forget(snapshots: readonly string[]): Promise<void> {
    const forgetting = this.#runSession((session) => this.#repository.forget(session, snapshots));
    // restic does not remove a snapshot that it cannot read.
    if ((await forgetting.catch(ignoreCodes('ARCHIVE_DAMAGED'))) === null)
      for (const id of snapshots) await this.#files.remove(`snapshots/${id}`);
  }

  /** If restic refuses, the cause is looked for, because it may be a file that no kept archive needs. */
  async run(work: (session: DriverSession) => Promise<void>): Promise<void> {
    const repository = this.#repository;
    const prune = (snapshots: readonly ResticSnapshot[]): Promise<void> =>
      this.#runSession(work, (files) => requireSnapshots(files, snapshots), !this.#isShared);
    const examine = () => assertWhole(repository, this.#kept, (repair, view) => this.#runSession(repair, view));
    const listed = await repository.listSnapshots();
    const isRoutine = !(await isInDoubt(repository)) && (await listLostSnapshots(listed, this.#kept)).length === 0;
    if (isRoutine && (await prune(listed).catch(ignoreCodes('ARCHIVE_DAMAGED'))) !== null) return;
    const pruning = prune(await examine());
    // Reading all of a repository that has the operator's own snapshots is left to the operator.
    if ((await pruning.catch(ignoreCodes('ARCHIVE_DAMAGED'))) !== null || this.#isShared) return await pruning;
    await repository.health.suspect();
    await prune(await examine());
  }

  async makeRoom(): Promise<void> {
    await this.#removeTempFiles();
    await releaseReserve(this.#files);
  }

  async finish(): Promise<void> {
    await this.#removeTempFiles().catch(ignoreCodes('ARCHIVE_DENIED'));
    await renewReserve(this.#files, await this.freeBytes());
  }

  async #runSession(
    work: (session: StoreSession) => Promise<void>,
    view = (files: RepositoryFiles): RepositoryFiles => files,
    mayDelayIndex = false,
  ): Promise<void> {
    const maxPackBytes = ((await this.freeBytes()) ?? Number.POSITIVE_INFINITY) * PACK_SHARE;
    let store: FullStoreView | undefined;
    await this.#repository.runAlone(undefined, work, (files) => {
      store = new FullStoreView(files, { maxPackBytes, mayDelayIndex });
      return view(store.files);
    });
    await store?.finish();
  }

  async #removeTempFiles(): Promise<void> {
    for (const { name } of await this.#files.list(TEMP_FOLDER)) await this.#files.remove(TEMP_FOLDER + name);
  }
}
