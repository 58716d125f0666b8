// Stores archives in a local directory, with blobs and manifests named by their SHA-256. Each file is written to a
// temporary path, synced and renamed, and a manifest is written after everything it references. A crash or a full disk
// therefore never leaves a partial archive.

import { readdir, rm, stat, statfs, unlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import {
  type BlobRef,
  computeArchiveId,
  listManifestBlobs,
  MAX_MANIFEST_BYTES,
  type ParsedArchive,
  type ParsedGroup,
  readManifest,
} from '../../../core/archive/manifest.ts';
import type { ResticLocation } from '../../../core/archive/payload.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import type {
  ArchiveIntegrity,
  ArchiveStore,
  ArchiveStoreEntry,
  CollectedBlobs,
  RemovalObserver,
  StoredManifest,
} from '../../../ports/archive-store.ts';
import { getErrnoCode, nullIfMissing } from '../../files/errno.ts';
import { syncFolder } from '../../files/fsync-directory.ts';
import { isReadOnlyError, throwIfCancelled, withArchiveFault } from '../archive-fault.ts';
import { NO_TREES } from '../first-tree-reader.ts';
import { withStoreLock } from '../store-lock.ts';
import {
  assertReferencesExist,
  describeRemoval,
  loadStoredManifest,
  MAX_SIGNATURE_BYTES,
  parseSignedManifest,
  refuseGroupMembers,
  removeOne,
  requireDigest,
  skipMissingArchives,
  sortArchivesNewestFirst,
  summarizeManifest,
  verifyArchive,
} from '../store-rules.ts';
import type { UploadLimit } from '../upload-limit.ts';
import {
  createFolderDurably,
  exists,
  FILE_MODE,
  isFile,
  readBlobFile,
  readBoundedFile,
  renameDurably,
  writeBlobFile,
} from './dir-files.ts';
import { removeIfExists, WriterFolder } from './writer-folder.ts';

const DIGEST = /^[0-9a-f]{64}$/;
const LOCK_TIMEOUT_MS = 600_000;

export interface DirStoreOptions {
  /** The directory is created on the first write. */
  readonly directory: string;
  /** Runs before a blob or a manifest is added, and throws to refuse it. */
  readonly beforeAdding?: () => Promise<void>;
  readonly nowMs?: () => number;
  /** Checks whether the restic repository has a blob. If omitted, every referenced blob must be in this store. */
  readonly holdsElsewhere?: (place: ResticLocation) => Promise<boolean>;
  readonly uploadLimit?: UploadLimit | undefined;
}

export class DirStore implements ArchiveStore {
  readonly trees = NO_TREES;
  readonly #directory: string;
  readonly #blobs: string;
  readonly #manifests: string;
  readonly #writer: WriterFolder;
  readonly #beforeAdding: DirStoreOptions['beforeAdding'];
  readonly #uploadLimit: UploadLimit | undefined;
  readonly #nowMs: () => number;
  readonly #isInRepository: (place: ResticLocation) => Promise<boolean>;
  /**
   * Caches manifest summaries by archive ID. An entry is valid while the file's inode, size and ctime are unchanged.
   */
  readonly #summaries = new Map<string, { readonly version: string; readonly listed: ArchiveStoreEntry }>();

  constructor(options: DirStoreOptions) {
    this.#directory = options.directory;
    this.#blobs = join(options.directory, 'blobs', 'sha256');
    this.#manifests = join(options.directory, 'manifests');
    this.#writer = new WriterFolder(join(options.directory, 'incoming'), async (work) => {
      await this.#ensureLayout();
      return await this.#withLock(work);
    });
    this.#beforeAdding = options.beforeAdding;
    this.#uploadLimit = options.uploadLimit;
    this.#nowMs = options.nowMs ?? Date.now;
    this.#isInRepository = options.holdsElsewhere ?? (async () => false);
  }

  // --- blobs

  async putBlob(source: AsyncIterable<Uint8Array>, signal?: AbortSignal, expected?: BlobRef): Promise<BlobRef> {
    throwIfCancelled(signal);
    await this.#beforeAdding?.();
    await withArchiveFault('cannot create a blob in the archive store', () => this.#writer.enter());
    const tempPath = await this.#writer.createTempPath();
    try {
      const chunks = this.#uploadLimit?.pace(source) ?? source;
      const blob = await writeBlobFile(tempPath, chunks, signal, expected?.sizeBytes ?? Number.POSITIVE_INFINITY);
      if (expected !== undefined && (blob.digest !== expected.digest || blob.sizeBytes !== expected.sizeBytes))
        throw new Fault('ARCHIVE_DAMAGED', `blob ${expected.digest} does not match its digest`, {
          data: { expected: expected.digest, found: blob.digest },
        });
      await withArchiveFault('cannot move a blob into the archive store', () =>
        this.#withLock(async () => {
          await this.#writer.retain(blob.digest);
          // Overwrite an existing blob: it is either identical or damaged.
          await renameDurably(tempPath, this.#blobPath(blob.digest));
        }),
      );
      return blob;
    } finally {
      await rm(tempPath, { force: true }).catch(() => {});
      await this.#writer.leave();
    }
  }

  async hasBlob(digest: string, sizeBytes?: number): Promise<boolean> {
    const path = this.#blobPath(digest);
    return await withArchiveFault(`cannot look up blob ${digest}`, async () => {
      if (!(await isFile(path, sizeBytes))) return false;
      try {
        return await this.#asWriter(async () => {
          if (!(await isFile(path, sizeBytes))) return false;
          await this.#writer.retain(digest);
          return true;
        });
      } catch (error) {
        // A read-only client cannot write the marker that keeps the blob from garbage collection. It needs none,
        // because it cannot write a manifest that references the blob either.
        if (isReadOnlyError(error)) return true;
        throw error;
      }
    });
  }

  async *readBlob(digest: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    yield* readBlobFile(this.#blobPath(digest), digest, signal);
  }

  async release(digests: readonly string[]): Promise<void> {
    await withArchiveFault('cannot release blobs', () => this.#writer.release(digests.map(requireDigest)));
  }

  // --- manifests

  async putManifest(bytes: Uint8Array, signature: string): Promise<string> {
    const parsed = parseSignedManifest(bytes, signature);
    await this.#beforeAdding?.();
    await withArchiveFault(`cannot store the manifest of archive ${parsed.id}`, async () => {
      await this.#asWriter(async () => {
        await assertReferencesExist(parsed, {
          hasBlob: ({ digest, sizeBytes }) => isFile(this.#blobPath(digest), sizeBytes),
          holdsElsewhere: this.#isInRepository,
          member: (id) => this.#readManifest(id),
        });
        const path = this.#manifestPath(parsed.id);
        const existing = await readBoundedFile(path, MAX_MANIFEST_BYTES);
        const isSigned = await isFile(signaturePath(path));
        if (existing === null || computeArchiveId(existing) !== parsed.id || !isSigned) {
          // Write the signature first, so that every listed manifest has one.
          await this.#write(signaturePath(path), Buffer.from(signature, 'utf8'));
          await this.#write(path, bytes);
        }
      });
      await this.#writer.release(listManifestBlobs(parsed).map((blob) => blob.digest));
    });
    return parsed.id;
  }

  async manifest(id: string): Promise<StoredManifest> {
    const path = this.#manifestPath(id);
    return await withArchiveFault(`cannot read the manifest of archive ${id}`, async () => {
      return await loadStoredManifest(id, {
        manifest: () => readBoundedFile(path, MAX_MANIFEST_BYTES),
        signature: () => readBoundedFile(signaturePath(path), MAX_SIGNATURE_BYTES),
      });
    });
  }

  async list(): Promise<readonly ArchiveStoreEntry[]> {
    return await withArchiveFault('cannot list archives', async () => {
      const archives: ArchiveStoreEntry[] = [];
      for (const id of await this.#listIds()) {
        const listed = await this.#readSummary(id);
        if (listed !== null) archives.push(listed);
      }
      return sortArchivesNewestFirst(archives);
    });
  }

  remove(id: string): Promise<boolean> {
    return removeOne(this, id);
  }

  async removeMany(ids: readonly string[], observer: RemovalObserver): Promise<void> {
    await withArchiveFault(describeRemoval(ids), async () => {
      const pending = await skipMissingArchives(ids, (id) => isFile(this.#manifestPath(id)), observer);
      if (pending.length === 0) return;
      await this.#withLock(async () => {
        const removed: string[] = [];
        for (const id of refuseGroupMembers(pending, await this.list(), observer)) {
          if (!observer.mayRemove(id)) continue;
          observer.onRemoved(id, await removeIfExists(unlink(this.#manifestPath(id))));
          this.#summaries.delete(id);
          removed.push(id);
        }
        // Sync before removing the signatures. A manifest that reappeared unsigned after a power cut would count as
        // damaged and block garbage collection.
        await syncFolder(this.#manifests);
        for (const id of removed) await removeIfExists(unlink(signaturePath(this.#manifestPath(id))));
      });
    });
  }

  // --- maintenance

  async collect(pins: Iterable<string> = []): Promise<CollectedBlobs> {
    return await withArchiveFault('cannot garbage-collect the archive store', async () => {
      if (!(await exists(this.#blobs))) return { blobs: 0, sizeBytes: 0 };
      await this.#ensureLayout();
      return await this.#withLock(async () => {
        await this.#writer.removeAbandoned();
        // An interrupted removal may not be durable yet, and its manifest must not reappear without its blobs.
        await syncFolder(this.#manifests);
        const needed = new Set([...pins, ...(await this.#writer.listRetained(this.#nowMs()))]);
        const ids = await this.#listIds();
        for (const id of ids)
          for (const blob of listManifestBlobs(await this.#readManifest(id))) needed.add(blob.digest);
        await this.#removeOrphanedSignatures(new Set([...ids, ...needed]));
        return await this.#removeUnreferencedBlobs(needed);
      });
    });
  }

  verify(...[id, signal, _depth, onBytes]: Parameters<ArchiveStore['verify']>): Promise<ArchiveIntegrity> {
    return verifyArchive(this, id, signal, onBytes);
  }

  async freeBytes(): Promise<number | null> {
    for (let path = this.#directory; ; path = dirname(path))
      try {
        const { bavail, bsize } = await statfs(path);
        return bavail * bsize;
      } catch (error) {
        if (getErrnoCode(error) !== 'ENOENT' || path === dirname(path)) return null;
      }
  }

  async close(): Promise<void> {
    await withArchiveFault('cannot close the archive store', () => this.#writer.close());
  }

  // --- internals

  #blobPath(digest: string): string {
    return join(this.#blobs, requireDigest(digest).slice(0, 2), digest);
  }

  #manifestPath(id: string): string {
    return join(this.#manifests, `${requireDigest(id)}.json`);
  }

  async #ensureLayout(): Promise<void> {
    for (const folder of [this.#blobs, this.#manifests, join(this.#directory, 'incoming')])
      await createFolderDurably(folder);
  }

  /** Runs `work` under the store's lock, while this writer has its folder. */
  async #asWriter<T>(work: () => Promise<T>): Promise<T> {
    await this.#writer.enter();
    return await this.#withLock(work).finally(() => this.#writer.leave());
  }

  #withLock<T>(work: () => Promise<T>): Promise<T> {
    return withStoreLock(join(this.#directory, 'lock'), LOCK_TIMEOUT_MS, work);
  }

  async #readManifest(id: string): Promise<ParsedArchive | ParsedGroup> {
    return readManifest((await this.manifest(id)).bytes);
  }

  async #listIds(): Promise<readonly string[]> {
    const names = (await readdir(this.#manifests).catch(nullIfMissing)) ?? [];
    return names.flatMap((name) => (/^[0-9a-f]{64}\.json$/.test(name) ? [name.slice(0, 64)] : []));
  }

  async #readSummary(id: string): Promise<ArchiveStoreEntry | null> {
    const stats = await stat(this.#manifestPath(id), { bigint: true }).catch(nullIfMissing);
    // The archive was removed after the directory was listed.
    if (stats === null) return null;
    const version = `${stats.ino} ${stats.size} ${stats.ctimeNs}`;
    const cached = this.#summaries.get(id);
    if (cached?.version === version) return cached.listed;
    let listed: ArchiveStoreEntry;
    try {
      listed = summarizeManifest(await this.#readManifest(id));
    } catch (error) {
      const fault = asFault(error, 'ARCHIVE_FAILED');
      if (fault.code === 'ARCHIVE_MISSING') return null;
      return { kind: 'damaged', id, code: fault.code, why: fault.message };
    }
    this.#summaries.set(id, { version, listed });
    return listed;
  }

  async #write(path: string, bytes: Uint8Array): Promise<void> {
    const tempPath = await this.#writer.createTempPath();
    try {
      await writeFile(tempPath, bytes, { flag: 'wx', mode: FILE_MODE, flush: true });
      await renameDurably(tempPath, path);
    } finally {
      await rm(tempPath, { force: true }).catch(() => {});
    }
  }

  /** Removes signatures without a manifest, which an interrupted write or removal leaves behind. */
  async #removeOrphanedSignatures(ids: ReadonlySet<string>): Promise<void> {
    for (const name of await readdir(this.#manifests))
      if (/^[0-9a-f]{64}\.sig$/.test(name) && !ids.has(name.slice(0, 64)))
        await removeIfExists(unlink(join(this.#manifests, name)));
  }

  async #removeUnreferencedBlobs(needed: ReadonlySet<string>): Promise<CollectedBlobs> {
    let blobs = 0;
    let sizeBytes = 0;
    for (const folder of await readdir(this.#blobs)) {
      if (!/^[0-9a-f]{2}$/.test(folder)) continue;
      for (const digest of await readdir(join(this.#blobs, folder))) {
        if (!DIGEST.test(digest) || needed.has(digest)) continue;
        const path = join(this.#blobs, folder, digest);
        const stats = await stat(path).catch(() => null);
        if (!stats?.isFile() || !(await removeIfExists(unlink(path)))) continue;
        blobs += 1;
        sizeBytes += stats.size;
      }
    }
    return { blobs, sizeBytes };
  }
}

const signaturePath = (manifestPath: string): string => manifestPath.replace(/\.json$/, '.sig');
