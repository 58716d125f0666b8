// Streams a blob to S3 in constant memory. A blob's key is its digest, so a large blob whose digest is not known in
// advance is uploaded to a temporary key and then copied.
import type { BlobRef } from '../../../core/archive/manifest.ts';
import type { Upload } from '../remote/remote-objects.ts';
import type { S3Connection } from './s3-connection.ts';
import { copyS3Object, MAX_S3_PARTS, MultipartUpload } from './s3-multipart.ts';

/** An upload of unknown size switches to larger parts after this many, to get further within S3's part limit. */
const MAX_SMALL_PARTS = 5_000;
const LARGE_PART_BYTES = 64 * 1024 * 1024;

interface S3UploadOptions {
  readonly s3: S3Connection;
  readonly tempKey: string;
  /** The blob and its final key, if they are known in advance. */
  readonly target: { readonly key: string; readonly expected: BlobRef } | null;
  readonly partBytes: number;
  readonly copyPartBytes: number;
  readonly signal: AbortSignal | undefined;
  /** Stores a blob that fits in one part, and therefore needs no multipart upload. */
  putSmallBlob(key: string, bytes: Uint8Array): Promise<void>;
  remove(key: string): Promise<boolean>;
}

export class S3Upload implements Upload {
  readonly #options: S3UploadOptions;
  #partBytes: number;
  #partCount = 0;
  #chunks: Uint8Array[] = [];
  #bufferedBytes = 0;
  #multipart: MultipartUpload | null = null;
  /** One part is sent while the next one is filled. */
  #sending: Promise<void> = Promise.resolve();
  #hasTempObject = false;

  constructor(options: S3UploadOptions) {
    this.#options = options;
    this.#partBytes = options.partBytes;
    while ((options.target?.expected.sizeBytes ?? 0) > this.#partBytes * MAX_S3_PARTS) this.#partBytes *= 2;
  }

  async write(chunk: Uint8Array): Promise<void> {
    for (let offset = 0; offset < chunk.length; ) {
      // A full part is sent only when more data follows, so that a one-part blob takes a single request.
      if (this.#bufferedBytes === this.#partBytes) await this.#sendPart();
      // Copy the bytes, because the caller may reuse its buffer.
      const piece = new Uint8Array(chunk.subarray(offset, offset + this.#partBytes - this.#bufferedBytes));
      this.#chunks.push(piece);
      this.#bufferedBytes += piece.length;
      offset += piece.length;
    }
  }

  async commit(key: string): Promise<void> {
    const { s3, tempKey, target, copyPartBytes, signal } = this.#options;
    if (this.#multipart === null) return await this.#options.putSmallBlob(key, this.#takeBuffer());
    await this.#sendPart();
    await this.#sending;
    const sizeBytes = await this.#multipart.complete();
    this.#multipart = null;
    if (target !== null) return;
    this.#hasTempObject = true;
    await copyS3Object(s3, { from: tempKey, to: key, sizeBytes, partBytes: copyPartBytes }, signal);
    // The blob is stored. If the temporary object cannot be removed now, garbage collection removes it later.
    await this.#options.remove(tempKey).catch(() => false);
    this.#hasTempObject = false;
  }

  async discard(): Promise<void> {
    this.#chunks = [];
    await Promise.allSettled([this.#sending]);
    await this.#multipart?.abort();
    if (this.#hasTempObject) await this.#options.remove(this.#options.tempKey);
  }

  #takeBuffer(): Uint8Array {
    const bytes = Buffer.concat(this.#chunks);
    this.#chunks = [];
    this.#bufferedBytes = 0;
    return bytes;
  }

  async #sendPart(): Promise<void> {
    const { s3, tempKey, target, signal } = this.#options;
    const bytes = this.#takeBuffer();
    await this.#sending;
    this.#multipart ??= await MultipartUpload.start(s3, target?.key ?? tempKey, signal);
    this.#sending = this.#multipart.uploadPart(bytes);
    // A failure is thrown when the next part or the commit awaits this promise.
    this.#sending.catch(() => {});
    this.#partCount += 1;
    if (target === null && this.#partCount === MAX_SMALL_PARTS)
      this.#partBytes = Math.max(this.#partBytes, LARGE_PART_BYTES);
  }
}
