// Streams a blob to S3 in constant memory. A blob's key is its digest, so a large blob whose digest is not known in
// advance is uploaded to temporary objects, called segments, and then copied. Cloudflare R2 requires equal parts,
// so an upload that nears the part limit continues in a new segment instead of using larger parts.
//
// The server joins the segments in parts of 512 MiB, and S3 allows 10,000 parts, which limits a blob to 4.8 TiB.
import type { BlobRef } from '../../../core/archive/manifest.ts';
import type { Upload } from '../remote/remote-objects.ts';
import type { S3Connection } from './s3-connection.ts';
import { joinS3Segments, MAX_S3_PARTS, MultipartUpload, type S3Segment } from './s3-multipart.ts';

interface S3UploadOptions {
  readonly s3: S3Connection;
  readonly tempKey: string;
  /** The blob and its final key, if they are known in advance. */
  readonly target: { readonly key: string; readonly expected: BlobRef } | null;
  readonly partBytes: number;
  readonly copyPartBytes: number;
  /** The size at which an upload continues in a new temporary object. It is a multiple of both part sizes above. */
  readonly segmentBytes: number;
  readonly signal: AbortSignal | undefined;
  /** Stores a blob that fits in one part, and therefore needs no multipart upload. */
  putSmallBlob(key: string, bytes: Uint8Array): Promise<void>;
  removeSegment(segment: S3Segment): Promise<void>;
}

export class S3Upload implements Upload {
  readonly #options: S3UploadOptions;
  #partBytes: number;
  #chunks: Uint8Array[] = [];
  #bufferedBytes = 0;
  #multipart: MultipartUpload | null = null;
  /** One part is sent while the next one is filled. */
  #sending: Promise<void> = Promise.resolve();
  /** The bytes that were passed to the current multipart upload. */
  #sentBytes = 0;
  readonly #segments: S3Segment[] = [];

  constructor(options: S3UploadOptions) {
    this.#options = options;
    this.#partBytes = options.partBytes;
    while ((options.target?.expected.sizeBytes ?? 0) > this.#partBytes * MAX_S3_PARTS) this.#partBytes *= 2;
  }

  async write(chunk: Uint8Array): Promise<void> {
    for (let offset = 0; offset < chunk.length;) {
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
    const { s3, target, copyPartBytes, signal } = this.#options;
    if (this.#multipart === null) return await this.#options.putSmallBlob(key, this.#takeBuffer());
    await this.#sendPart();
    await this.#completeMultipart();
    if (target !== null) return;
    await joinS3Segments(s3, { segments: this.#segments, to: key, partBytes: copyPartBytes }, signal);
    // The blob is stored. If the segments cannot be removed now, garbage collection removes them later.
    await this.#removeSegments().catch(() => {});
  }

  async discard(): Promise<void> {
    this.#chunks = [];
    await Promise.allSettled([this.#sending]);
    await this.#multipart?.abort();
    await this.#removeSegments();
  }

  async #removeSegments(): Promise<void> {
    for (const segment of this.#segments.splice(0)) await this.#options.removeSegment(segment);
  }

  get #segmentKey(): string {
    const { tempKey } = this.#options;
    return this.#segments.length === 0 ? tempKey : `${tempKey}.${this.#segments.length}`;
  }

  async #completeMultipart(): Promise<void> {
    await this.#sending;
    const completed = await this.#multipart?.complete();
    if (completed && this.#options.target === null) this.#segments.push(completed);
    this.#multipart = null;
    this.#sentBytes = 0;
  }

  #takeBuffer(): Uint8Array {
    const bytes = Buffer.concat(this.#chunks);
    this.#chunks = [];
    this.#bufferedBytes = 0;
    return bytes;
  }

  async #sendPart(): Promise<void> {
    const { s3, target, segmentBytes, signal } = this.#options;
    const bytes = this.#takeBuffer();
    await this.#sending;
    if (target === null && this.#sentBytes >= segmentBytes) await this.#completeMultipart();
    this.#multipart ??= await MultipartUpload.start(s3, target?.key ?? this.#segmentKey, signal);
    this.#sending = this.#multipart.uploadPart(bytes);
    // A failure is thrown when the next part or the commit awaits this promise.
    this.#sending.catch(() => {});
    this.#sentBytes += bytes.length;
  }
}
