// Runs the restic commands of one prune. Where Windlass serves the repository's files, it also helps restic past a full
// disk and past damage. On the server of `archives.restic`, restic is on its own.
import { ignoreCodes } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { NodeRepository } from '../in-store/node-repository.ts';
import type { DriverSession, RepositoryDriver } from '../repository-driver.ts';
import { TEMP_FOLDER } from '../repository-files.ts';
import { FullStoreView } from './full-store.ts';
import { releaseReserve, renewReserve } from './reserve.ts';

/** The share of the free space that new packs may take. The rest is for the new index, and for other programs. */
const PACK_SHARE = 0.75;

export interface PruneTarget {
  readonly url: string;
  /** Returns the store's free space, or null if that is unknown. */
  freeBytes(): Promise<number | null>;
  run(work: (session: DriverSession) => Promise<void>): Promise<void>;
  /** Frees the space that can be had without restic. */
  makeRoom(): Promise<void>;
  /** Call this at the end of the prune, also if it has failed. */
  finish(): Promise<void>;
}

/** The caller must be inside `holdAlone`. `isShared` says that the repository has snapshots that Windlass did not make. */
export function openPruneTarget(
  repository: RepositoryDriver,
  freeBytes: PruneTarget['freeBytes'],
  isShared: boolean,
): PruneTarget {
  if (repository instanceof NodeRepository) return new ServedTarget(repository, freeBytes, isShared);
  return {
    url: repository.url,
    freeBytes,
    run: (work) => repository.runAlone(undefined, work),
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

  constructor(repository: NodeRepository, freeBytes: PruneTarget['freeBytes'], isShared: boolean) {
    this.url = repository.url;
    this.freeBytes = freeBytes;
    this.#repository = repository;
    this.#files = repository.options.files;
    this.#isShared = isShared;
  }

  async run(work: (session: DriverSession) => Promise<void>): Promise<void> {
    const maxPackBytes = ((await this.freeBytes()) ?? Number.POSITIVE_INFINITY) * PACK_SHARE;
    let view: FullStoreView | undefined;
    const openView = (files: RepositoryFiles): RepositoryFiles => {
      view = new FullStoreView(files, { maxPackBytes, mayDelayIndex: !this.#isShared });
      return view.files;
    };
    await this.#repository.runAlone(undefined, work, openView);
    await view?.finish();
  }

  async makeRoom(): Promise<void> {
    await this.#removeTempFiles();
    await releaseReserve(this.#files);
  }

  async finish(): Promise<void> {
    await this.#removeTempFiles().catch(ignoreCodes('ARCHIVE_DENIED'));
    await renewReserve(this.#files, await this.freeBytes());
  }

  async #removeTempFiles(): Promise<void> {
    for (const { name } of await this.#files.list(TEMP_FOLDER)) await this.#files.remove(TEMP_FOLDER + name);
  }
}
