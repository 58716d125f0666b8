// Runs the restic commands of one prune. Where Windlass serves the repository's files, it also helps restic past a full
// disk and past damage. On the server of `archives.restic`, restic is on its own.
import { ignoreCodes } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { NodeRepository } from '../in-store/node-repository.ts';
import type { DriverSession, RepositoryDriver } from '../repository-driver.ts';
import { TEMP_FOLDER } from '../repository-files.ts';
import type { StoreSession } from '../store-session.ts';
import { FullStoreView } from './full-store.ts';
import { releaseReserve, renewReserve } from './reserve.ts';
import { planSubstitution } from './substitute-snapshots.ts';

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
    forget: (snapshots) => repository.runAlone(undefined, (session) => repository.forget(session, snapshots)),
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

  async forget(snapshots: readonly string[]): Promise<void> {
    const forget = () => this.#runSession((session) => this.#repository.forget(session, snapshots));
    await this.#runPastDamage(forget, forget);
  }

  async run(work: (session: DriverSession) => Promise<void>): Promise<void> {
    await this.#runPastDamage(
      () => this.#runSession(work, { mayDelayIndex: !this.#isShared }),
      () => this.#runWithSubstitutes(work),
    );
  }

  async makeRoom(): Promise<void> {
    await this.#removeTempFiles();
    await releaseReserve(this.#files);
  }

  async finish(): Promise<void> {
    await this.#removeTempFiles().catch(ignoreCodes('ARCHIVE_DENIED'));
    await renewReserve(this.#files, await this.freeBytes());
  }

  /** Damage is looked for cheaply at first, and then by reading every file. */
  async #runPastDamage(first: () => Promise<void>, again: () => Promise<void>): Promise<void> {
    const { health } = this.#repository;
    // The repair of a repository that has the operator's own snapshots is left to the operator.
    if (this.#isShared) return await first();
    if ((await first().catch(ignoreCodes('ARCHIVE_DAMAGED'))) !== null) return;
    const mend = () => this.#runSession((session) => this.#repository.mend(session));
    if ((await mend().then(again).catch(ignoreCodes('ARCHIVE_DAMAGED'))) !== null) return;
    await health.suspect();
    await mend();
    await again();
  }

  async #runWithSubstitutes(work: (session: DriverSession) => Promise<void>): Promise<void> {
    const { snapshots, view } = await planSubstitution(this.#files);
    await this.#runSession(
      async (session) => {
        const { uncached: restic, signal } = session;
        await restic.repairSnapshots(snapshots, signal);
        await work(session);
        if (snapshots.length > 0) await restic.repairIndex(signal);
      },
      { view },
    );
  }

  async #runSession(
    work: (session: StoreSession) => Promise<void>,
    { mayDelayIndex = false, view = (files: RepositoryFiles): RepositoryFiles => files } = {},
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
