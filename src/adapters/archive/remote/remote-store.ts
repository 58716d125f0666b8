// Stores archives on an S3 or SFTP server, in the same layout as the directory store.

import { createHash } from 'node:crypto';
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
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../../core/fault.ts';
import type {
  ArchiveIntegrity,
  ArchiveStore,
  ArchiveStoreEntry,
  CollectedBlobs,
  RemovalObserver,
  StoredManifest,
} from '../../../ports/archive-store.ts';
import type { FileCache, Freshness } from '../../../ports/file-cache.ts';
import { asArchiveFault, throwIfCancelled } from '../archive-fault.ts';
import { NO_TREES } from '../first-tree-reader.ts';
import {
  assertReferencesExist,
  describeRemoval,
  MAX_SIGNATURE_BYTES,
  parseSignedManifest,
  refuseGroupMembers,
  removeOne,
  requireDigest,
  skipMissingArchives,
  sortArchivesNewestFirst,
  verifyArchive,
} from '../store-rules.ts';
import { untilAborted } from '../until-aborted.ts';
import { NO_CACHE } from './disk-cache.ts';
import { COLLECTOR_MARKERS, RemoteMarkers, WRITER_MARKERS, WRITER_TTL_MS } from './markers.ts';
import { manifestKey, RemoteManifests, signatureKey } from './remote-manifests.ts';
import { type RemoteObjectInfo, type RemoteObjects, SMALL_TEMP_FOLDER } from './remote-objects.ts';
import { MIN_PROGRESS_BYTES, requireProgress } from './require-progress.ts';
import {
  DEFAULT_REMOTE_RETRY,
  type RemoteRetryPolicy,
  storeUnreachableFault,
  TransientError,
  waitForRetry,
} from './retry.ts';

const BLOBS = 'blobs/sha256/';
const INCOMING = 'incoming/';
const ABANDONED_AFTER_MS = 7 * 86_400_000;
const CONCURRENCY = 8;

export interface RemoteStoreOptions {
  readonly objects: RemoteObjects;
  readonly cache?: FileCache;
  readonly retry?: RemoteRetryPolicy;
  /** Checks whether the restic repository has a blob. If omitted, every referenced blob must be in this store. */
  readonly holdsElsewhere?: (location: ResticLocation) => Promise<boolean>;
}

const LEFT_TO_WRITER: CollectedBlobs = { blobs: 0, sizeBytes: 0, deferred: 'a backup or copy is writing to the store' };

export class RemoteStore implements ArchiveStore {
  readonly trees = NO_TREES;
  readonly #objects: RemoteObjects;
  readonly #retry: RemoteRetryPolicy;
  readonly #isInRepository: (location: ResticLocation) => Promise<boolean>;
  readonly #markers: RemoteMarkers;
  readonly #retainedBlobs = new Set<string>();
  readonly #manifests: RemoteManifests;
  #activeWrites = 0;
  #uploadCount = 0;
  /**
   * Set while this instance collects garbage. The collection heeds only the markers of other writers, so this
   * instance's own writes wait for the promise instead.
   */
  #collecting: Promise<void> | null = null;

  constructor({ objects, cache = NO_CACHE, retry = DEFAULT_REMOTE_RETRY, holdsElsewhere }: RemoteStoreOptions) {
    this.#objects = objects;
    this.#markers = new RemoteMarkers(objects);
    this.#manifests = new RemoteManifests(objects, cache);
    this.#retry = retry;
    this.#isInRepository = holdsElsewhere ?? (async () => false);
  }

  // --- blobs

  async putBlob(source: AsyncIterable<Uint8Array>, signal?: AbortSignal, expected?: BlobRef): Promise<BlobRef> {
    throwIfCancelled(signal);
    if (expected !== undefined) requireDigest(expected.digest);
    return await this.#asWriter('cannot store a blob', async () => {
      const target = expected === undefined ? null : { key: blobKey(expected.digest), expected };
      const tempKey = `${INCOMING}${this.#markers.writerId}-${this.#uploadCount++}.part`;
      const upload = this.#objects.upload(tempKey, target, signal);
      try {
        const hash = createHash('sha256');
        let sizeBytes = 0;
        for await (const chunk of untilAborted(source, signal)) {
          sizeBytes += chunk.length;
          if (expected !== undefined && sizeBytes > expected.sizeBytes)
            throw new Fault('ARCHIVE_DAMAGED', `the blob is larger than the expected ${expected.sizeBytes} bytes`);
          hash.update(chunk);
          if (chunk.length > 0) await upload.write(chunk);
        }
        const digest = hash.digest('hex');
        if (expected !== undefined && (digest !== expected.digest || sizeBytes !== expected.sizeBytes))
          throw new Fault('ARCHIVE_DAMAGED', `blob ${expected.digest} does not match its digest`, {
            data: { expected: expected.digest, found: digest },
          });
        throwIfCancelled(signal);
        await upload.commit(blobKey(digest)).catch(async (error: unknown) => {
          ignoreCodes('ARCHIVE_DENIED')(error);
          // A locked bucket refuses to overwrite a blob, which does no harm if that blob is intact.
          if (!(await this.#hasIntactBlob({ digest, sizeBytes }, signal).catch(ignoreFault))) throw error;
          await upload.discard().catch(() => {});
        });
        this.#retainedBlobs.add(digest);
        return { digest, sizeBytes };
      } catch (error) {
        await upload.discard().catch(() => {});
        throw error;
      }
    });
  }

  async hasBlob(digest: string, sizeBytes?: number): Promise<boolean> {
    const key = blobKey(digest);
    const exists = async (): Promise<boolean> => {
      const storedBytes = await this.#objects.getSize(key);
      return storedBytes !== null && (sizeBytes === undefined || storedBytes === sizeBytes);
    };
    if (!(await exists())) return false;
    try {
      return await this.#asWriter(`cannot look up blob ${digest}`, async () => {
        if (!(await exists())) return false;
        this.#retainedBlobs.add(digest);
        return true;
      });
    } catch (error) {
      // A read-only client cannot write the marker that keeps the blob from garbage collection, and nobody can in a full
      // store. Reading needs no marker, and `putManifest` looks for each blob again once it has written one.
      ignoreCodes('ARCHIVE_DENIED', 'ARCHIVE_NO_SPACE')(error);
      return true;
    }
  }

  async *readBlob(digest: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    const key = blobKey(digest);
    const summary = `cannot read blob ${digest}`;
    const hash = createHash('sha256');
    let offset = 0;
    for (let attempts = 1; ; attempts++) {
      throwIfCancelled(signal);
      const startOffset = offset;
      let stream: AsyncIterable<Uint8Array> | null;
      try {
        stream = await this.#objects.stream(key, offset, signal);
        if (stream === null) break;
        for await (const chunk of requireProgress(untilAborted(stream, signal), this.#retry.deadlineMs)) {
          throwIfCancelled(signal);
          offset += chunk.length;
          hash.update(chunk);
          yield chunk;
        }
        if (hash.digest('hex') === digest) return;
        throw new Fault('ARCHIVE_DAMAGED', `blob ${digest} does not match its digest`, { data: { digest } });
      } catch (error) {
        throwIfCancelled(signal);
        if (!(error instanceof TransientError)) throw asArchiveFault(error, summary);
        // Progress resets the retry count, because a large download may be interrupted many times.
        if (offset - startOffset >= MIN_PROGRESS_BYTES) attempts = 1;
        if (attempts >= this.#retry.tries) throw storeUnreachableFault(summary, error, attempts);
      }
      await waitForRetry(this.#retry, attempts, signal);
    }
    throw new Fault('ARCHIVE_MISSING', `blob ${digest} is not in the archive store`, { data: { digest } });
  }

  async release(digests: readonly string[]): Promise<void> {
    for (const digest of digests) this.#retainedBlobs.delete(requireDigest(digest));
    await this.#unregisterIfIdle();
  }

  // --- manifests

  async putManifest(bytes: Uint8Array, signature: string): Promise<string> {
    const parsed = parseSignedManifest(bytes, signature);
    const members = parsed.kind === 'group' ? parsed.manifest.members.map((member) => member.archive) : [];
    return await this.#asWriter(
      `cannot store the manifest of archive ${parsed.id}`,
      async () => {
        await assertReferencesExist(parsed, {
          hasBlob: async ({ digest, sizeBytes }) => (await this.#objects.getSize(blobKey(digest))) === sizeBytes,
          holdsElsewhere: this.#isInRepository,
          member: (id) => this.#readManifest(id),
        });
        const { writtenMs } = await this.#markers.registerWriter();
        if (performance.now() - writtenMs > WRITER_TTL_MS / 2)
          throw new Fault(
            'ARCHIVE_FAILED',
            `cannot store archive ${parsed.id}: checking its blobs took so long that they may have been garbage-collected`,
          );
        if (!(await this.#hasIntactManifest(parsed.id))) {
          // Write the signature first, so that every listed manifest has one.
          await this.#writeSignature(parsed.id, Buffer.from(signature, 'utf8'));
          if (!(await this.#objects.create(manifestKey(parsed.id), bytes))) {
            const existing = await this.#objects.read(manifestKey(parsed.id), MAX_MANIFEST_BYTES).catch(ignoreDamaged);
            if (existing === null || computeArchiveId(existing) !== parsed.id)
              await this.#objects.write(manifestKey(parsed.id), bytes);
          }
        }
        for (const { digest } of listManifestBlobs(parsed)) this.#retainedBlobs.delete(digest);
        return parsed.id;
      },
      members,
    );
  }

  async manifest(id: string, freshness: Freshness = 'fresh'): Promise<StoredManifest> {
    return await this.#mapErrors(`cannot read the manifest of archive ${id}`, () =>
      this.#manifests.read(id, freshness),
    );
  }

  async list(): Promise<readonly ArchiveStoreEntry[]> {
    return sortArchivesNewestFirst(await this.#mapErrors('cannot list archives', () => this.#manifests.list()));
  }

  remove(id: string): Promise<boolean> {
    return removeOne(this, id);
  }

  async removeMany(ids: readonly string[], observer: RemovalObserver): Promise<void> {
    await this.#mapErrors(describeRemoval(ids), async () => {
      const exists = async (id: string): Promise<boolean> => (await this.#objects.getSize(manifestKey(id))) !== null;
      let pending = await skipMissingArchives(ids, exists, observer);
      while (pending.length > 0) pending = await this.#removeRound(pending, observer);
    });
  }

  /** Removes archives for as long as one marker allows, and returns those that are left. */
  async #removeRound(ids: readonly string[], observer: RemovalObserver): Promise<readonly string[]> {
    return await this.#markers.asCollector(async ({ otherWriters, mayDelete }) => {
      const isPendingMember = await this.#markers.readPendingMembers(otherWriters);
      const removable = refuseGroupMembers(ids, await this.list(), observer);
      const left: string[] = [];
      await forEachConcurrently(removable, CONCURRENCY, async (id) => {
        // The first archive always goes, or a store that is very slow to list could never be pruned.
        if (id !== removable[0] && !mayDelete()) return void left.push(id);
        if (isPendingMember(id)) {
          const message = `cannot remove archive ${id}: a group archive that includes it is being stored`;
          return observer.onRefused(id, new Fault('ARCHIVE_IN_USE', message, { data: { archive: id } }));
        }
        if (!observer.mayRemove(id)) return;
        observer.onRemoved(id, await this.#objects.remove(manifestKey(id)));
        await this.#manifests.forget(id);
        await this.#objects.remove(signatureKey(id));
      });
      return left;
    });
  }

  // --- maintenance

  /**
   * Removes the blobs that no manifest references, except those in `pins`. It removes nothing while a writer is active,
   * because the writer's next manifest may reference any blob.
   */
  async collect(pins: Iterable<string> = []): Promise<CollectedBlobs> {
    const pinned = new Set(pins);
    while (this.#collecting !== null) await this.#collecting;
    if (this.#activeWrites > 0) return LEFT_TO_WRITER;
    const { promise, resolve: done } = Promise.withResolvers<void>();
    this.#collecting = promise;
    try {
      return await this.#mapErrors('cannot garbage-collect the archive store', () => this.#collect(pinned));
    } finally {
      this.#collecting = null;
      done();
    }
  }

  async #collect(pinned: ReadonlySet<string>): Promise<CollectedBlobs> {
    const total = { blobs: 0, sizeBytes: 0 };
    for (;;) {
      const { blobs, sizeBytes, deferred, isDone } = await this.#collectRound(pinned);
      total.blobs += blobs;
      total.sizeBytes += sizeBytes;
      if (deferred) return { ...total, deferred };
      if (isDone || blobs === 0) return total;
    }
  }

  async #collectRound(pinned: ReadonlySet<string>): Promise<CollectedBlobs & { readonly isDone: boolean }> {
    // List the writers' markers before the manifests, so that a writer that finishes meanwhile appears in one of the
    // lists.
    return await this.#markers.asCollector(async ({ otherWriters, mayDelete, isMarked }) => {
      const { ids, strayKeys } = await this.#manifests.listIds();
      const needed = new Set([...pinned, ...this.#retainedBlobs]);
      // Read the manifests even if nothing will be removed, so that a damaged one is reported. A cached manifest
      // names the same blobs as the stored one, because the ID is the digest of its content.
      await forEachConcurrently(ids, CONCURRENCY, async (id) => {
        for (const blob of listManifestBlobs(await this.#readManifest(id, 'cached'))) needed.add(blob.digest);
      });
      if (otherWriters.length > 0) return { ...LEFT_TO_WRITER, isDone: true };
      let blobs = 0;
      let sizeBytes = 0;
      // A blob that an outdated listing lacks is removed by a later collection.
      const stored = await this.#objects.list(BLOBS, 'cached');
      const unneeded = stored.filter(
        ({ key }) => key === uncheckedBlobKey(key.slice(-64)) && !needed.has(key.slice(-64)),
      );
      // A store that is too full for a marker holds off new writers only until there is room. So only the largest blob
      // goes, and the next round tries to write the marker again.
      const selected = isMarked ? unneeded : unneeded.toSorted((a, b) => b.sizeBytes - a.sizeBytes).slice(0, 1);
      if (!isMarked && (await this.#hasNewWriter(ids))) return { ...LEFT_TO_WRITER, isDone: true };
      await forEachConcurrently(selected, CONCURRENCY, async ({ key, sizeBytes: size }) => {
        if (!mayDelete() || !(await this.#objects.remove(key))) return;
        blobs += 1;
        sizeBytes += size;
      });
      if (!isMarked && blobs > 0) return { blobs, sizeBytes, isDone: false };
      const pinnedKeys = new Set(pinned.values().map(signatureKey));
      await this.#removeLeftovers(
        strayKeys.filter((key) => !pinnedKeys.has(key)),
        mayDelete,
      );
      return { blobs, sizeBytes, isDone: mayDelete() };
    });
  }

  /** A cap can be lifted at any time. A writer may then begin, or even finish, during a collection without a marker. */
  async #hasNewWriter(knownIds: readonly string[]): Promise<boolean> {
    if ((await this.#markers.listOtherWriters(Date.now())).length > 0) return true;
    return !new Set((await this.#manifests.listIds()).ids).isSubsetOf(new Set(knownIds));
  }

  verify(...[id, signal, _depth, onBytes]: Parameters<ArchiveStore['verify']>): Promise<ArchiveIntegrity> {
    return verifyArchive(this, id, signal, onBytes);
  }

  async freeBytes(): Promise<number | null> {
    return await this.#mapErrors('cannot query the free space of the archive store', () => this.#objects.freeBytes());
  }

  async close(): Promise<void> {
    this.#retainedBlobs.clear();
    try {
      await this.#unregisterIfIdle();
    } finally {
      await this.#objects.close();
    }
  }

  // --- internals

  /**
   * Runs `work` while a marker in the store holds off the garbage collection of other processes. The archives in
   * `memberIds` cannot be removed meanwhile.
   */
  async #asWriter<T>(summary: string, work: () => Promise<T>, memberIds: readonly string[] = []): Promise<T> {
    while (this.#collecting !== null) await this.#collecting;
    this.#activeWrites += 1;
    for (const memberId of memberIds) this.#markers.pendingMembers.add(memberId);
    try {
      return await this.#mapErrors(summary, async () => {
        await this.#markers.registerWriter(memberIds.length > 0);
        return await work();
      });
    } finally {
      for (const memberId of memberIds) this.#markers.pendingMembers.delete(memberId);
      this.#activeWrites -= 1;
      await this.#unregisterIfIdle();
    }
  }

  /** Removes this writer's marker from the store once no write is running and no blob is waiting for its manifest. */
  async #unregisterIfIdle(): Promise<void> {
    if (this.#retainedBlobs.size === 0 && this.#activeWrites === 0) await this.#markers.unregisterWriter();
  }

  async #mapErrors<T>(summary: string, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (error instanceof TransientError) throw storeUnreachableFault(summary, error, 1);
      throw error;
    }
  }

  async #readManifest(id: string, freshness?: Freshness): Promise<ParsedArchive | ParsedGroup> {
    return readManifest((await this.manifest(id, freshness)).bytes);
  }

  async #hasIntactManifest(id: string): Promise<boolean> {
    return (await this.manifest(id).catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED'))) !== null;
  }

  async #hasIntactBlob({ digest, sizeBytes }: BlobRef, signal: AbortSignal | undefined): Promise<boolean> {
    if ((await this.#objects.getSize(blobKey(digest))) !== sizeBytes) return false;
    for await (const _ of this.readBlob(digest, signal));
    return true;
  }

  async #writeSignature(id: string, signature: Buffer): Promise<void> {
    try {
      await this.#objects.write(signatureKey(id), signature);
    } catch (error) {
      ignoreCodes('ARCHIVE_DENIED')(error);
      // A locked bucket refuses to overwrite the signature that an interrupted attempt has left.
      const existing = await this.#objects.read(signatureKey(id), MAX_SIGNATURE_BYTES);
      if (existing === null || !signature.equals(existing)) throw error;
    }
  }

  /** Removes what crashed writers left behind: temporary files, signatures without a manifest, and old markers. */
  async #removeLeftovers(strayKeys: readonly string[], mayDelete: () => boolean): Promise<void> {
    const remove = async (key: string): Promise<void> => {
      if (mayDelete()) await this.#objects.remove(key);
    };
    for (const { key } of await this.#objects.list(INCOMING)) await remove(key);
    for (const key of strayKeys) await remove(key);
    const markers: RemoteObjectInfo[] = [];
    for (const folder of [WRITER_MARKERS, COLLECTOR_MARKERS, SMALL_TEMP_FOLDER])
      markers.push(...(await this.#objects.list(folder)));
    const newestMs = markers.reduce((newest, marker) => Math.max(newest, marker.modifiedAtMs), 0);
    for (const marker of markers) if (newestMs - marker.modifiedAtMs > ABANDONED_AFTER_MS) await remove(marker.key);
    await this.#objects.removeSuperseded?.(mayDelete);
    await this.#objects.abortStaleUploads(ABANDONED_AFTER_MS);
  }
}

const uncheckedBlobKey = (digest: string): string => `${BLOBS}${digest.slice(0, 2)}/${digest}`;
const blobKey = (digest: string): string => uncheckedBlobKey(requireDigest(digest));

const ignoreDamaged = ignoreCodes('ARCHIVE_DAMAGED');
