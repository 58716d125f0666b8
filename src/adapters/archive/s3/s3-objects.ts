// Stores remote objects in an S3 bucket. Every request body is signed with its SHA-256, which the server verifies.
import type { BlobRef } from '../../../core/archive/manifest.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../../core/fault.ts';
import { MAX_LISTED_KEYS, type RemoteObjectInfo, type RemoteObjects, type Upload } from '../remote/remote-objects.ts';
import { DEFAULT_REMOTE_RETRY, type RemoteRetryPolicy } from '../remote/retry.ts';
import type { S3Config } from './s3-client.ts';
import { S3Connection, withContentMd5 } from './s3-connection.ts';
import { readS3Object, readS3ObjectSize, streamS3Object } from './s3-download.ts';
import { hasS3Code, hasS3Status, IN_COLD_STORAGE, isS3Refusal, OBJECT_LOCKED, S3ResponseFault } from './s3-errors.ts';
import { listS3Objects, listStaleS3Uploads } from './s3-listing.ts';
import { joinS3Segments, MultipartUpload, type S3Segment } from './s3-multipart.ts';
import { S3Upload } from './s3-upload.ts';

const MIB = 1024 * 1024;
const PART_BYTES = 16 * MIB;
const COPY_PART_BYTES = 512 * MIB;
/** The most that one temporary object of an upload holds. That is 8,192 parts, below S3's limit of 10,000. */
const SEGMENT_BYTES = 128 * 1024 * MIB;
/** Upload deadlines allow for a connection as slow as 8 KiB/s, because several uploads share the uplink. */
const SLOWEST_BYTES_PER_MS = (8 * 1024) / 1000;
const IDLE_MS = 60_000;

/** The optional fields let tests use smaller sizes and timeouts. */
export interface S3ObjectsOptions {
  readonly config: S3Config;
  readonly retry?: RemoteRetryPolicy;
  readonly partBytes?: number;
  readonly copyPartBytes?: number;
  readonly segmentBytes?: number;
  readonly idleMs?: number;
  readonly maxKeys?: number;
  readonly slowestBytesPerMs?: number;
}

export class S3Objects implements RemoteObjects {
  readonly url: string;
  readonly #options: S3ObjectsOptions;
  readonly #s3: S3Connection;
  /** Becomes false once the server has rejected If-None-Match as not implemented. */
  #supportsConditionalWrites = true;

  constructor(options: S3ObjectsOptions) {
    this.#options = options;
    this.#s3 = new S3Connection(
      options.config,
      options.retry ?? DEFAULT_REMOTE_RETRY,
      options.slowestBytesPerMs ?? SLOWEST_BYTES_PER_MS,
    );
    this.url = this.#s3.url;
  }

  read(key: string, maxBytes: number): Promise<Uint8Array | null> {
    return readS3Object(this.#s3, key, maxBytes);
  }

  stream(
    key: string,
    fromByte: number,
    signal: AbortSignal | undefined,
    maxBytes?: number,
  ): Promise<AsyncIterable<Uint8Array> | null> {
    return streamS3Object(this.#s3, key, { fromByte, maxBytes, idleMs: this.#options.idleMs ?? IDLE_MS, signal });
  }

  getSize(key: string): Promise<number | null> {
    return readS3ObjectSize(this.#s3, key);
  }

  async write(key: string, bytes: Uint8Array): Promise<number> {
    try {
      return (await this.#put(key, bytes)).serverMs ?? Date.now();
    } catch (error) {
      if (!hasS3Code(error, OBJECT_LOCKED)) throw error;
      // An earlier attempt may have stored the object although its answer was lost.
      const existing = await this.read(key, bytes.length).catch(ignoreCodes('ARCHIVE_DAMAGED'));
      if (existing === null || Buffer.compare(existing, bytes) !== 0) throw error;
      return Date.now();
    }
  }

  async create(key: string, bytes: Uint8Array, signal?: AbortSignal): Promise<boolean> {
    if (this.#supportsConditionalWrites)
      try {
        await this.#put(key, bytes, signal, { IfNoneMatch: '*' });
        return true;
      } catch (error) {
        if (hasS3Status(error, 412) || hasS3Code(error, OBJECT_LOCKED)) return false;
        if (!hasS3Status(error, 501) && !hasS3Code(error, 'NotImplemented')) throw error;
        this.#supportsConditionalWrites = false;
      }
    await this.#put(key, bytes, signal);
    return true;
  }

  upload(
    tempKey: string,
    target: { readonly key: string; readonly expected: BlobRef } | null,
    signal: AbortSignal | undefined,
  ): Upload {
    return new S3Upload({
      s3: this.#s3,
      tempKey,
      target,
      signal,
      partBytes: this.#options.partBytes ?? PART_BYTES,
      copyPartBytes: this.#options.copyPartBytes ?? COPY_PART_BYTES,
      segmentBytes: this.#options.segmentBytes ?? SEGMENT_BYTES,
      putSmallBlob: (key, bytes) => this.#putSmallBlob(key, bytes, signal),
      removeSegment: (segment) => this.#removeSegment(segment),
    });
  }

  /** Stores `bytes` under `key` with the requests that a large blob takes. The caller removes `tempKey`. */
  async probeLargeUpload(tempKey: string, key: string, bytes: Uint8Array): Promise<void> {
    const upload = await MultipartUpload.start(this.#s3, tempKey, undefined);
    try {
      await upload.uploadPart(bytes);
      const segments = [await upload.complete()];
      await joinS3Segments(this.#s3, { segments, to: key, partBytes: COPY_PART_BYTES }, undefined);
    } catch (error) {
      await upload.abort().catch(ignoreFault);
      throw error;
    }
  }

  async remove(key: string): Promise<boolean> {
    // Check first, because S3 also reports success when it deletes a missing object.
    if ((await this.getSize(key)) === null) return false;
    await this.#s3
      .send(`cannot remove ${key}`, (sdk) => new sdk.DeleteObjectCommand(this.#s3.locate(key)))
      .catch(rethrowAsDenied);
    return true;
  }

  list(folder: string): Promise<readonly RemoteObjectInfo[]> {
    return listS3Objects(this.#s3, folder, this.#options.maxKeys ?? MAX_LISTED_KEYS);
  }

  async abortStaleUploads(olderThanMs: number): Promise<void> {
    for await (const { key, uploadId } of listStaleS3Uploads(this.#s3, olderThanMs))
      await new MultipartUpload(this.#s3, key, uploadId).abort().catch(ignoreRefusal);
  }

  async freeBytes(): Promise<number | null> {
    return null;
  }

  close(): Promise<void> {
    return this.#s3.close();
  }

  /**
   * Deletes a temporary object of an upload. A versioned bucket keeps a deleted object unless the request names its
   * version. That needs a separate permission, so a refusal is ignored.
   */
  async #removeSegment({ key, versionId }: S3Segment): Promise<void> {
    if (versionId !== undefined) {
      const input = { ...this.#s3.locate(key), VersionId: versionId };
      await this.#s3.send(`cannot remove ${key}`, (sdk) => new sdk.DeleteObjectCommand(input)).catch(ignoreRefusal);
    }
    await this.remove(key);
  }

  /** Overwrites an existing blob only if it is damaged, or if cold storage keeps it from being checked. */
  async #putSmallBlob(key: string, bytes: Uint8Array, signal: AbortSignal | undefined): Promise<void> {
    if (await this.create(key, bytes, signal)) return;
    const existing = await this.read(key, bytes.length).catch((error: unknown) =>
      hasS3Code(error, IN_COLD_STORAGE) ? null : ignoreCodes('ARCHIVE_DAMAGED')(error),
    );
    if (existing === null || Buffer.compare(existing, bytes) !== 0) await this.#put(key, bytes, signal);
  }

  #put(
    key: string,
    bytes: Uint8Array,
    signal?: AbortSignal,
    condition?: { readonly IfNoneMatch: string },
  ): Promise<{ readonly serverMs: number | null }> {
    const input = { ...this.#s3.locate(key), ...withContentMd5(bytes), ...condition };
    const options = { signal, bodyBytes: bytes.length };
    return this.#s3.send(`cannot write ${key}`, (sdk) => new sdk.PutObjectCommand(input), options);
  }
}

/** Servers differ in how they refuse to delete a locked object, so any client error counts as such a refusal. */
function rethrowAsDenied(error: unknown): never {
  const isRefused =
    error instanceof S3ResponseFault && error.status >= 400 && error.status < 500 && error.status !== 404;
  throw isRefused ? new Fault('ARCHIVE_DENIED', error.message) : error;
}

function ignoreRefusal(error: unknown): void {
  if (!isS3Refusal(error)) throw error;
}
