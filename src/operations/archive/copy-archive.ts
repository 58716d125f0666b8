// Copies a trusted archive between stores. An interrupted copy resumes with the missing blobs.
import {
  type BlobRef,
  findResticLocation,
  listManifestBlobs,
  type Manifest,
  readManifest,
} from '../../core/archive/manifest.ts';
import { isNodePayload, type NodePayload } from '../../core/archive/payload.ts';
import { asFault, ignoreCodes } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { CopiedSnapshots, OnBytes, SnapshotCopier } from '../../ports/blob-repository.ts';
import type { ReportBytes } from '../transfer-meter.ts';

/** Small blobs are limited by latency and large ones by memory, so only a few are copied in parallel. */
const COPY_CONCURRENCY = 3;
const MAX_BLOB_ATTEMPTS = 3;
const RETRY_DELAY_MS = 2_000;

export interface CopyOptions {
  readonly from: ArchiveStore;
  readonly to: ArchiveStore;
  /**
   * Copies payloads from the restic repository that `archives.restic` configures to the store `to`, as snapshots.
   * Without this function, each such payload is copied as one whole blob.
   */
  readonly copySnapshots?: SnapshotCopier | undefined;
  readonly check: ArchiveBackend['check'];
  readonly sleep: (ms: number, signal: AbortSignal) => Promise<void>;
  readonly signal: AbortSignal;
  /**
   * Verifies existing blobs and replaces damaged or missing ones. By default, existing blobs are assumed to be intact.
   */
  readonly repair?: boolean;
  readonly report?: ReportBytes | undefined;
  /** The payloads whose snapshots `copyArchives` has copied already, and still protects from a prune. */
  readonly copiedPayloads?: readonly NodePayload[];
}

export interface ArchiveCopyResult {
  /** The number of blobs written. Blobs that already existed are not counted. */
  readonly blobs: number;
  readonly sizeBytes: number;
  /** The number of manifests written, including those of group members. */
  readonly manifests: number;
}

/**
 * Copies an archive, or a group and its members. Throws ARCHIVE_UNTRUSTED or a store's Fault. The manifest is written
 * last, so a partial copy is never listed.
 */
export async function copyArchive(id: string, options: CopyOptions): Promise<ArchiveCopyResult> {
  const { from, to, check } = options;
  const { bytes, signature } = await from.manifest(id);
  check(bytes, signature);
  const parsed = readManifest(bytes);
  const isListed = await hasManifest(to, id);
  if (isListed && options.repair !== true) return { blobs: 0, sizeBytes: 0, manifests: 0 };
  let [blobs, sizeBytes, manifests] = [0, 0, 0];
  if (parsed.kind === 'group')
    for (const { archive } of parsed.manifest.members) {
      const member = await copyArchive(archive, options);
      blobs += member.blobs;
      sizeBytes += member.sizeBytes;
      manifests += member.manifests;
    }
  if (isListed && parsed.kind === 'group') return { blobs, sizeBytes, manifests };
  const damaged = isListed
    ? new Set((await to.verify(id, options.signal, 'full')).wrong.map((blob) => blob.digest))
    : null;
  const toCopy = listManifestBlobs(parsed).filter((blob) => damaged === null || damaged.has(blob.digest));
  const inRestic = toCopy.flatMap((blob) => {
    const location = findResticLocation(parsed, blob.digest);
    return location === null || location.node !== undefined ? [] : [{ blob, location }];
  });
  const copies: (CopiedSnapshots | null | undefined)[] = [];
  try {
    copies.push(await options.copySnapshots?.(inRestic, { signal: options.signal, repair: options.repair === true }));
    if (parsed.kind === 'archive') copies.push(await copyNodePayloads(parsed.manifest, toCopy, options));
    for (const copied of copies) {
      blobs += copied?.digests.size ?? 0;
      sizeBytes += copied?.sizeBytes ?? 0;
    }
    const queue = toCopy.filter(({ digest }) => !copies.some((copied) => copied?.digests.has(digest)));
    let [doneBytes, totalBytes] = [0, queue.reduce((sum, blob) => sum + blob.sizeBytes, 0)];
    const onChunk = (chunkBytes: number): void => {
      doneBytes += chunkBytes;
      options.report?.(`copying archive ${id.slice(0, 12)}`, doneBytes, totalBytes);
    };
    const work = async (): Promise<void> => {
      for (let blob = queue.shift(); blob !== undefined; blob = queue.shift())
        try {
          if (!(await copyBlob(blob, options, damaged !== null, onChunk))) {
            totalBytes -= blob.sizeBytes;
            continue;
          }
          blobs += 1;
          sizeBytes += blob.sizeBytes;
        } catch (error) {
          queue.length = 0;
          throw error;
        }
    };
    const results = await Promise.allSettled(Array.from({ length: COPY_CONCURRENCY }, work));
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    if (!isListed) await to.putManifest(bytes, signature);
  } finally {
    for (const copied of copies) copied?.release();
    // After a failure, the next run reuses the released blobs unless they are garbage-collected first.
    await to.release(toCopy.map((blob) => blob.digest)).catch(() => {});
  }
  return { blobs, sizeBytes, manifests: manifests + (isListed ? 0 : 1) };
}

/**
 * Copies several archives of one stack with a single run of restic, which costs far more to start than a small snapshot
 * costs to copy. It copies nothing if the archives have no snapshots. Throws like `copyArchive`.
 */
export async function copyArchives(
  stack: string,
  ids: readonly string[],
  options: CopyOptions,
  onCopied: (id: string, result: ArchiveCopyResult) => void,
): Promise<void> {
  const payloads = new Map<string, readonly NodePayload[]>();
  for (const id of ids) {
    const { bytes, signature } = await options.from.manifest(id, 'cached');
    options.check(bytes, signature);
    const parsed = readManifest(bytes);
    if (parsed.kind === 'archive')
      payloads.set(id, await selectNodePayloads(parsed.manifest, listManifestBlobs(parsed), options));
  }
  const copied = await sendNodePayloads(stack, [...payloads.values()].flat(), options);
  if (copied === null) return;
  try {
    for (const [id, copiedPayloads] of payloads) {
      options.signal.throwIfAborted();
      const result = await copyArchive(id, { ...options, copiedPayloads });
      // The snapshots share their data, so its size is counted once.
      onCopied(id, { ...result, sizeBytes: result.sizeBytes + (id === ids[0] ? copied.sizeBytes : 0) });
    }
  } finally {
    copied.release();
  }
}

async function copyNodePayloads(
  manifest: Manifest,
  wanted: readonly BlobRef[],
  options: CopyOptions,
): Promise<CopiedSnapshots | null> {
  const { copiedPayloads } = options;
  if (copiedPayloads)
    return { digests: new Set(copiedPayloads.map(({ blob }) => blob.digest)), sizeBytes: 0, release: () => {} };
  return await sendNodePayloads(manifest.stack, await selectNodePayloads(manifest, wanted, options), options);
}

/**
 * Selects the payloads in the nodes' restic repositories. A dump or tar is skipped, and copied as a plain blob later, if
 * either store has it as a blob, as after an import.
 */
async function selectNodePayloads(
  { payloads }: Manifest,
  wanted: readonly BlobRef[],
  { from: { trees: source }, to, signal }: CopyOptions,
): Promise<readonly NodePayload[]> {
  if (!to.repositories) return [];
  const selected: NodePayload[] = [];
  for (const payload of payloads.filter(isNodePayload)) {
    const { format, blob, restic } = payload;
    if (!wanted.some(({ digest }) => digest === blob.digest)) continue;
    if (format === 'restic' || ((await source.locate(restic, signal)) && !(await to.hasBlob(blob.digest))))
      selected.push(payload);
  }
  return selected;
}

async function sendNodePayloads(
  stack: string,
  payloads: readonly NodePayload[],
  { from: { trees: source }, to, signal, repair = false, report }: CopyOptions,
): Promise<CopiedSnapshots | null> {
  if (!to.repositories || payloads.length === 0) return null;
  const onBytes: OnBytes = (...bytes) => report?.(`copying the snapshots of ${stack}`, ...bytes);
  return await to.repositories.copyFrom(payloads, { source, stack, repair, signal, onBytes });
}

/** Returns false if the destination already had the blob. */
async function copyBlob(
  blob: BlobRef,
  options: CopyOptions,
  isDamaged: boolean,
  onChunk: (sizeBytes: number) => void,
): Promise<boolean> {
  const { from, to, sleep, signal } = options;
  async function* read(): AsyncGenerator<Uint8Array> {
    for await (const chunk of from.readBlob(blob.digest, signal)) {
      onChunk(chunk.length);
      yield chunk;
    }
  }
  for (let attempt = 1; ; attempt++)
    try {
      if (!isDamaged && (await to.hasBlob(blob.digest, blob.sizeBytes)))
        if (options.repair !== true || (await isBlobIntact(blob, options))) return false;
      await to.putBlob(read(), signal, blob);
      return true;
    } catch (error) {
      if (asFault(error, 'ARCHIVE_FAILED').code !== 'ARCHIVE_UNREACHABLE' || attempt >= MAX_BLOB_ATTEMPTS) throw error;
      await sleep(RETRY_DELAY_MS * attempt, signal);
    }
}

async function isBlobIntact({ digest }: BlobRef, { to, signal }: CopyOptions): Promise<boolean> {
  try {
    for await (const _ of to.readBlob(digest, signal));
    return true;
  } catch (error) {
    const { code } = asFault(error, 'ARCHIVE_FAILED');
    if (code === 'ARCHIVE_MISSING' || code === 'ARCHIVE_DAMAGED') return false;
    throw error;
  }
}

async function hasManifest(store: ArchiveStore, id: string): Promise<boolean> {
  // A damaged manifest counts as missing, so that it is rewritten.
  return (await store.manifest(id).catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED'))) !== null;
}
