// Finds out which files of one restic repository are lost or damaged, and which snapshots need them. restic never
// stores data that its index lists, so without this, every later snapshot would inherit a loss.
import { join } from 'node:path';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { withCache } from '../cached-files.ts';
import type { RepositoryRecords } from '../in-store/repository-records.ts';
import { openFolderFiles, toFilePath } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import type { SessionOptions } from '../store-session.ts';
import { findBrokenTrees } from './broken-trees.ts';
import { compareIndex } from './compare-index.ts';
import { type HealthRecord, readHealthRecord, updateHealthRecord } from './health-record.ts';
import { restoreFromSpares, storeSpares } from './spare-files.ts';
import { listSizes, readStoredFile, toFileId } from './stored-file.ts';

export interface Examination {
  /** The paths of the files that are lost or damaged, and on which restic would still rely. */
  readonly damaged: readonly string[];
  /** The IDs of the packs that should be added to the index, unless a running backup is about to do that. */
  readonly unindexedPacks: readonly string[];
}

export class RepositoryHealth {
  readonly #files: RepositoryFiles;
  readonly #options: SessionOptions;
  readonly #records: RepositoryRecords;
  readonly #hasSpares: boolean;

  /** A repository with a password gets no spares, because a spare would keep a revoked password working. */
  constructor(options: SessionOptions, records: RepositoryRecords, hasSpares: boolean) {
    this.#files = options.files;
    this.#options = options;
    this.#records = records;
    this.#hasSpares = hasSpares;
  }

  /**
   * Opens the repository, after putting back its key or config if one is lost. Returns null if there is no repository,
   * and throws ARCHIVE_DAMAGED if the spare is lost too.
   */
  async openKey(): Promise<RepositoryKey | null> {
    const open = async (): Promise<RepositoryKey | null> => {
      if ((await this.#files.getSize('config')) === null) return null;
      const key = await RepositoryKey.open(this.#files);
      await key.readConfig();
      return key;
    };
    const opening = open();
    if ((await opening.catch(ignoreCodes('ARCHIVE_DAMAGED'))) || !this.#hasSpares) return await opening;
    const restored = await restoreFromSpares(this.#files);
    if (restored.length === 0) return await opening;
    await this.markUnreported(restored);
    return await open();
  }

  /** A store that is full or read-only gets its spares later. */
  async storeSpares(key: RepositoryKey): Promise<void> {
    if (this.#hasSpares) await storeSpares(this.#files, key).catch(ignoreCodes('ARCHIVE_DENIED', 'ARCHIVE_NO_SPACE'));
  }

  readRecord(): Promise<HealthRecord> {
    return readHealthRecord(this.#records.directory);
  }

  /** Whether damage is known or suspected that no repair has removed yet. */
  async isDamaged(): Promise<boolean> {
    return (await this.#isSuspected()) || (await this.readRecord()).damaged.length > 0;
  }

  /** Whether damage is known or suspected whose archives have not been looked for. It does not contact the store. */
  async hasNewDamage(): Promise<boolean> {
    return (await this.#isSuspected()) || (await this.readRecord()).unreported.length > 0;
  }

  /**
   * Compares the index with the packs that exist, and records what is damaged. If restic has met damage that this does
   * not explain, every file is read. The caller holds the repository's lock, shared or alone. `files` may
   * answer from a cache, because each doubtful file is read from the store itself.
   */
  async examine(key: RepositoryKey, signal: AbortSignal, files = this.#files): Promise<Examination> {
    const before = await this.readRecord();
    const cachePath = await this.#records.preparePath('index-summaries.json');
    const { doubtfulPacks, doubtfulIndexes, unindexedPacks } = await compareIndex(
      files,
      key,
      cachePath,
      before.damaged,
      signal,
    );
    const damaged: string[] = [];
    const confirm = async (paths: readonly string[]): Promise<void> => {
      for (const path of paths) {
        signal.throwIfAborted();
        const found = await readStoredFile(this.#files, path);
        if (found === 'damaged' || (found === 'missing' && doubtfulPacks.includes(path))) damaged.push(path);
      }
    };
    // An index file that was away may list a pack that has been set aside meanwhile.
    const relisted = subtract(before.strayPacks, unindexedPacks).map(toPackPath);
    await confirm(unite(before.damaged, doubtfulPacks, doubtfulIndexes, relisted));
    const isSuspected = await this.#isSuspected();
    if (isSuspected && subtract(damaged, before.damaged).length === 0)
      await confirm(subtract([...(await this.listFiles()).keys()], [...damaged, ...before.strayPacks.map(toPackPath)]));
    // A disk that has been unmounted meanwhile looks as if it had lost every file.
    if (damaged.length + before.damaged.length > 0 && (await this.#files.getSize('config')) === null)
      throw new Fault('ARCHIVE_UNREACHABLE', `${this.#files.url} disappeared while it was being checked`);
    await updateHealthRecord(this.#records, (now) => ({
      damaged: unite(damaged, subtract(now.damaged, before.damaged)),
      unreported: unite(now.unreported, subtract(damaged, now.damaged)),
      strayPacks: now.strayPacks.filter((id) => unindexedPacks.includes(id)),
    }));
    if (isSuspected) await this.#records.delete('flag', 'damaged');
    return { damaged, unindexedPacks: subtract(unindexedPacks, before.strayPacks) };
  }

  /** Returns the size of each snapshot, index file and pack, by path. */
  async listFiles(): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>();
    for (const folder of ['snapshots/', 'index/', 'data/'])
      for (const [id, sizeBytes] of await listSizes(withCache(this.#files), folder))
        sizes.set(toFilePath(folder, id), sizeBytes);
    return sizes;
  }

  /** Reads one file, and records it if it is damaged. That needs no lock, because a pruned file is not damaged. */
  async checkFile(path: string): Promise<void> {
    if ((await readStoredFile(this.#files, path)) !== 'damaged') return;
    await updateHealthRecord(this.#records, ({ damaged, unreported, strayPacks }) =>
      damaged.includes(path) || strayPacks.includes(toFileId(path))
        ? {}
        : { damaged: [...damaged, path], unreported: unite(unreported, [path]) },
    );
  }

  /** Selects the root trees of the snapshots that restic could not restore. The caller holds the repository's lock. */
  async selectBroken(key: RepositoryKey, roots: readonly string[], signal: AbortSignal): Promise<ReadonlySet<string>> {
    const { files, cacheDirectory } = this.#options;
    const { damaged } = await this.readRecord();
    // restic reads nothing while one of the index files is damaged, and only a store hides such a file from it.
    if (!this.#hasSpares && damaged.some((path) => path.startsWith('index/'))) return new Set(roots);
    const cache = cacheDirectory === null ? null : openFolderFiles(join(cacheDirectory, await key.readId(), '/'));
    const source = { files, cache, key, damaged: new Set(damaged), signal };
    const { broken, doubtful } = await findBrokenTrees(source, roots);
    for (const path of doubtful) await this.checkFile(path);
    return new Set(roots.filter((root) => broken.has(root)));
  }

  /** Makes the next examination look for the damage that restic has met in a snapshot, unless that is known already. */
  async suspect(tree?: string): Promise<void> {
    const isKnown = tree !== undefined && (await this.readRecord()).brokenTrees.includes(tree);
    if (!isKnown) await this.#records.put('flag', 'damaged');
  }

  async markBroken(trees: ReadonlySet<string>): Promise<void> {
    await updateHealthRecord(this.#records, () => ({ brokenTrees: [...trees] }));
  }

  async markReported(paths: readonly string[]): Promise<void> {
    await updateHealthRecord(this.#records, ({ unreported }) => ({ unreported: subtract(unreported, paths) }));
  }

  async markUnreported(paths: readonly string[]): Promise<void> {
    await updateHealthRecord(this.#records, ({ unreported }) => ({ unreported: unite(unreported, paths) }));
  }

  async markStray(packs: readonly string[]): Promise<void> {
    await updateHealthRecord(this.#records, ({ strayPacks, damaged }) => ({
      strayPacks: unite(strayPacks, packs),
      damaged: subtract(damaged, packs.map(toPackPath)),
    }));
  }

  /** Reads the packs that are set aside, so that the next repair indexes those that read right again. */
  async retryStrayPacks(signal: AbortSignal): Promise<void> {
    for (const id of (await this.readRecord()).strayPacks) {
      signal.throwIfAborted();
      if (typeof (await readStoredFile(this.#files, toPackPath(id))) === 'string') continue;
      await updateHealthRecord(this.#records, ({ strayPacks }) => ({ strayPacks: subtract(strayPacks, [id]) }));
    }
  }

  /** Returns the paths of the files in the folder that are known to be lost or damaged. */
  async listDamaged(folder: 'data/' | 'index/' | 'snapshots/'): Promise<readonly string[]> {
    return (await this.readRecord()).damaged.filter((path) => path.startsWith(folder));
  }

  /** Deletes the folder's damaged files. The caller has seen that their content is stored again, or is not needed. */
  async discardDamaged(folder: 'index/' | 'snapshots/'): Promise<void> {
    for (const path of await this.listDamaged(folder)) {
      if ((await readStoredFile(this.#files, path)) === 'damaged') await this.#files.remove(path);
      await updateHealthRecord(this.#records, ({ damaged }) => ({ damaged: subtract(damaged, [path]) }));
    }
  }

  async #isSuspected(): Promise<boolean> {
    return (await this.#records.read('flag', 'damaged')) !== null;
  }
}

export const toPackPath = (id: string): string => toFilePath('data/', id);

const unite = (...lists: readonly (readonly string[])[]): readonly string[] => [...new Set(lists.flat())];

function subtract(list: readonly string[], others: readonly string[]): readonly string[] {
  const unwanted = new Set(others);
  return list.filter((item) => !unwanted.has(item));
}
