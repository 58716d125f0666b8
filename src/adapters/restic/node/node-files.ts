// Shows a node its own repository. During a backup the node can add checked packs and indexes, and during a restore
// nothing. It can never replace or remove a stored file. Its locks and snapshots stay in memory, and the snapshot that
// is stored in the end is written by this process.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { forEachConcurrently, Semaphore } from '../../../core/async/concurrency.ts';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { parseJsonMap, type UnknownMap } from '../../../core/json.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';
import { withCache } from '../cached-files.ts';
import { ID, MAX_FILE_BYTES, toFilePath } from '../repository-files.ts';
import { MAX_SMALL_FILE_BYTES, type RepositoryKey } from '../repository-key.ts';
import { copyKeyFiles, SpooledFiles } from './spooled-files.ts';
import { UploadGuard } from './upload-guard.ts';

/**
 * The most lock and snapshot files that a node may keep in this process's memory. restic needs one snapshot to start
 * from, one that it writes, and two locks while it renews one.
 */
const MAX_PRIVATE_FILES = 8;
const CONCURRENT_UPLOADS = 2;
const STORED = /^(?:data|index)\//;
const PRIVATE = /^(?:locks|snapshots)\//;

type Listing = Awaited<ReturnType<RepositoryFiles['list']>>;

const refuse = async ({ url }: RepositoryFiles, verb: string, path: string): Promise<never> => {
  throw new Fault('ARCHIVE_DENIED', `a node may not ${verb} ${url}${path}`);
};

export const openForRestore = (files: RepositoryFiles): RepositoryFiles => ({
  url: files.url,
  getSize: (path) => files.getSize(path),
  read: (path, ...range) => files.read(path, ...range),
  list: (folder) => files.list(folder),
  write: (path) => refuse(files, 'write', path),
  remove: (path) => refuse(files, 'remove', path),
});

export class BackupFiles implements RepositoryFiles {
  readonly url: string;
  readonly #store: RepositoryFiles;
  readonly #key: RepositoryKey;
  /** Checks what the node uploads. Null for a node on this host, which could change the store directly anyway. */
  readonly #guard: UploadGuard | null;
  /**
   * Holds the repository files that never reach the store, such as locks, and the uploads that have not reached it yet.
   */
  readonly #local = new SpooledFiles();
  readonly #indexSizes: Map<string, number>;
  readonly #packSizes = new Map<string, number>();
  readonly #uploading = new Semaphore(1);
  #newSnapshot: Uint8Array | null = null;
  /** Set while uploads are held back on the local disk. It is called if that disk runs out of room. */
  #onOverflow: ((reason: string) => void) | null = null;
  addedBytes = 0;

  /**
   * Reads the config, the keys and the list of indexes in advance, so that a backup pass asks the store for as little
   * as possible.
   */
  static async open(repository: RepositoryFiles, key: RepositoryKey, isTrusted: boolean): Promise<BackupFiles> {
    const store = withCache(repository);
    const indexes = (await store.list('index/')).filter(({ name }) => ID.test(name));
    const files = new BackupFiles(store, key, indexes, isTrusted);
    await copyKeyFiles(store, files.#local, MAX_SMALL_FILE_BYTES);
    return files;
  }

  private constructor(store: RepositoryFiles, key: RepositoryKey, indexes: Listing, isTrusted: boolean) {
    this.url = store.url;
    this.#store = store;
    this.#key = key;
    this.#indexSizes = new Map(indexes.map(({ name, sizeBytes }) => [name, sizeBytes]));
    this.#guard = isTrusted ? null : new UploadGuard(store, key, [...this.#indexSizes.keys()]);
  }

  async getSize(path: string): Promise<number | null> {
    return (await this.#local.getSize(path)) ?? (STORED.test(path) ? await this.#store.getSize(path) : null);
  }

  async read(path: string, fromByte: number, maxBytes: number): Promise<Uint8Array | null> {
    const local = await this.#local.read(path, fromByte, maxBytes);
    return local ?? (STORED.test(path) ? await this.#store.read(path, fromByte, maxBytes) : null);
  }

  /**
   * Lists a folder of the repository without asking the store. The list of packs is incomplete, which is harmless
   * because `restic backup` never asks for it.
   */
  async list(folder: string): Promise<Listing> {
    if (folder !== 'index/') return await this.#local.list(folder);
    return [...this.#indexSizes].map(([name, sizeBytes]) => ({ name, sizeBytes }));
  }

  /**
   * Accepts a file from the node. The caller has checked that the file's name is the digest of its bytes, so an
   * existing file can only be overwritten with the same content.
   */
  async write(path: string, bytes: Uint8Array): Promise<void> {
    if (PRIVATE.test(path)) return await this.#writePrivate(path, bytes);
    if (!STORED.test(path)) return await refuse(this, 'write', path);
    const isPack = path.startsWith('data/');
    if (!(await this.#hold(path, bytes))) {
      // An index must not be stored before its packs.
      if (!isPack) await this.upload();
      await this.#storeFile(path, bytes);
    }
    (isPack ? this.#packSizes : this.#indexSizes).set(path.slice(path.lastIndexOf('/') + 1), bytes.length);
    this.addedBytes += bytes.length;
  }

  async remove(path: string): Promise<void> {
    await (PRIVATE.test(path) ? this.#local.remove(path) : refuse(this, 'remove', path));
  }

  /** Keeps new files on the local disk until `upload` is called. With null, new files go to the store at once. */
  holdUploads(onOverflow: ((reason: string) => void) | null): void {
    this.#onOverflow = onOverflow;
  }

  /** Sends the packs and indexes that `holdUploads` has kept on the local disk to the store. */
  upload(signal?: AbortSignal, onProgress?: (doneBytes: number, totalBytes: number) => void): Promise<void> {
    return this.#uploading.run(async () => {
      const [packs, indexes] = [await this.#local.list('data/'), await this.#local.list('index/')];
      const totalBytes = [...packs, ...indexes].reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
      let doneBytes = 0;
      const move = async (path: string): Promise<void> => {
        signal?.throwIfAborted();
        const bytes = (await this.#local.read(path, 0, MAX_FILE_BYTES))!;
        await this.#storeFile(path, bytes);
        await this.#local.remove(path);
        collectBuffers(bytes.length);
        doneBytes += bytes.length;
        onProgress?.(doneBytes, totalBytes);
      };
      await forEachConcurrently(packs, CONCURRENT_UPLOADS, ({ name }) => move(toFilePath('data/', name)));
      for (const { name } of indexes) await move(toFilePath('index/', name));
    });
  }

  /** Prepares the next restic command, which finds no lock and only this snapshot. Returns the snapshot's ID. */
  async offerSnapshot(snapshot: UnknownMap | null): Promise<string | null> {
    for (const path of await this.#listPrivate()) await this.#local.remove(path);
    this.#newSnapshot = null;
    if (snapshot === null) return null;
    const bytes = this.#key.seal(snapshot);
    await this.#local.write(`snapshots/${sha256Hex(bytes)}`, bytes);
    return sha256Hex(bytes);
  }

  /** Returns the snapshot that the last command wrote, if it wrote one that can be read. */
  readNewSnapshot(): UnknownMap | null {
    return this.#newSnapshot && parseJsonMap(this.#key.unseal(this.#newSnapshot) ?? '');
  }

  close(): Promise<void> {
    return this.#local.close();
  }

  async #writePrivate(path: string, bytes: Uint8Array): Promise<void> {
    if (bytes.length > MAX_SMALL_FILE_BYTES || (await this.#listPrivate()).length >= MAX_PRIVATE_FILES)
      return await refuse(this, 'write', path);
    await this.#local.write(path, bytes);
    if (path.startsWith('snapshots/')) this.#newSnapshot = bytes;
  }

  async #listPrivate(): Promise<readonly string[]> {
    const list = async (folder: string): Promise<string[]> =>
      (await this.#local.list(folder)).map(({ name }) => folder + name);
    return [...(await list('locks/')), ...(await list('snapshots/'))];
  }

  /** Keeps a file on the local disk for a later upload. Returns false if the file must go to the store now. */
  async #hold(path: string, bytes: Uint8Array): Promise<boolean> {
    if (this.#onOverflow === null) return false;
    try {
      await this.#local.write(path, bytes);
      return true;
    } catch (error) {
      this.#onOverflow?.(getErrorMessage(error));
      this.#onOverflow = null;
      return false;
    }
  }

  async #storeFile(path: string, bytes: Uint8Array): Promise<void> {
    await (path.startsWith('index/') ? this.#guard?.checkIndex(bytes, this.#packSizes) : this.#guard?.checkPack(bytes));
    await this.#store.write(path, bytes);
  }
}
