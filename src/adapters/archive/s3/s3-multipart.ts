// The requests of an S3 multipart upload, and the server-side copy that is built on them.
import { type S3Connection, withContentMd5 } from './s3-connection.ts';
import { readS3ObjectSize } from './s3-download.ts';
import { hasS3Code } from './s3-errors.ts';

/** S3 allows this many parts per upload. All but the last must have at least 5 MiB, and on R2 the same size. */
export const MAX_S3_PARTS = 10_000;

/** Parts must be added one at a time, in order. */
export class MultipartUpload {
  readonly #s3: S3Connection;
  readonly #key: string;
  readonly #target: { readonly Bucket: string; readonly Key: string; readonly UploadId: string };
  readonly #signal: AbortSignal | undefined;
  readonly #parts: { readonly PartNumber: number; readonly ETag: string }[] = [];
  #sizeBytes = 0;

  static async start(s3: S3Connection, key: string, signal: AbortSignal | undefined): Promise<MultipartUpload> {
    const summary = `cannot start the upload of ${key}`;
    const { UploadId } = await s3.send(summary, (sdk) => new sdk.CreateMultipartUploadCommand(s3.locate(key)), {
      signal,
    });
    if (!UploadId) throw s3.createFault(`${summary}: the server returned no upload ID`);
    return new MultipartUpload(s3, key, UploadId, signal);
  }

  constructor(s3: S3Connection, key: string, uploadId: string, signal?: AbortSignal) {
    this.#s3 = s3;
    this.#key = key;
    this.#target = { ...s3.locate(key), UploadId: uploadId };
    this.#signal = signal;
  }

  async uploadPart(bytes: Uint8Array): Promise<void> {
    const input = { ...this.#target, PartNumber: this.#nextPartNumber(), ...withContentMd5(bytes) };
    const summary = `cannot upload part ${input.PartNumber} of ${this.#key}`;
    const options = { signal: this.#signal, bodyBytes: bytes.length };
    const { ETag } = await this.#s3.send(summary, (sdk) => new sdk.UploadPartCommand(input), options);
    this.#recordPart(ETag, bytes.length);
  }

  /** Appends a range of the object `sourceKey`. */
  async copyPart(sourceKey: string, offset: number, sizeBytes: number): Promise<void> {
    const input = {
      ...this.#target,
      PartNumber: this.#nextPartNumber(),
      CopySource: formatCopySource(this.#s3, sourceKey),
      CopySourceRange: `bytes=${offset}-${offset + sizeBytes - 1}`,
    };
    const summary = `cannot copy ${sourceKey} to ${this.#key}`;
    const options = { signal: this.#signal, isCopy: true };
    const { CopyPartResult } = await this.#s3.send(summary, (sdk) => new sdk.UploadPartCopyCommand(input), options);
    this.#recordPart(CopyPartResult?.ETag, sizeBytes);
  }

  /** Makes the object visible. */
  async complete(): Promise<S3Segment> {
    const input = { ...this.#target, MultipartUpload: { Parts: this.#parts } };
    const summary = `cannot complete the upload of ${this.#key}`;
    // If a response is lost, the retry finds no upload. The size check shows whether the first attempt succeeded.
    const completed = await this.#s3
      .send(summary, (sdk) => new sdk.CompleteMultipartUploadCommand(input), { signal: this.#signal })
      .catch(ignoreNoSuchUpload);
    await assertStoredSize(this.#s3, this.#key, this.#sizeBytes);
    return { key: this.#key, sizeBytes: this.#sizeBytes, versionId: completed?.VersionId };
  }

  /** Ignores the abort signal, because it also cleans up after a cancellation. */
  async abort(): Promise<void> {
    await this.#s3
      .send(`cannot abort the upload of ${this.#key}`, (sdk) => new sdk.AbortMultipartUploadCommand(this.#target))
      .catch(ignoreNoSuchUpload);
  }

  #nextPartNumber(): number {
    if (this.#parts.length < MAX_S3_PARTS) return this.#parts.length + 1;
    throw this.#s3.createFault(`${this.#key} is too large for S3: it needs more than ${MAX_S3_PARTS} parts`);
  }

  #recordPart(etag: string | undefined, sizeBytes: number): void {
    if (!etag) throw this.#s3.createFault(`the server returned no ETag for a part of ${this.#key}`);
    this.#parts.push({ PartNumber: this.#nextPartNumber(), ETag: etag });
    this.#sizeBytes += sizeBytes;
  }
}

export interface S3Segment {
  readonly key: string;
  readonly sizeBytes: number;
  /** Set if the bucket keeps versions. */
  readonly versionId: string | undefined;
}

/**
 * Joins temporary objects (segments) into one object by a copy on the server. The size of each segment but the last
 * must be a multiple of `partBytes`. One small segment is copied with a single request, which every server supports. A
 * large object is copied in parts to meet the deadline.
 */
export async function joinS3Segments(
  s3: S3Connection,
  copy: { readonly segments: readonly S3Segment[]; readonly to: string; readonly partBytes: number },
  signal: AbortSignal | undefined,
): Promise<void> {
  const { segments, to, partBytes } = copy;
  const [first] = segments;
  if (segments.length === 1 && first !== undefined && first.sizeBytes <= 2 * partBytes) {
    const { key: from, sizeBytes } = first;
    const input = { ...s3.locate(to), CopySource: formatCopySource(s3, from) };
    await s3.send(`cannot copy ${from} to ${to}`, (sdk) => new sdk.CopyObjectCommand(input), { signal, isCopy: true });
    return await assertStoredSize(s3, to, sizeBytes);
  }
  const upload = await MultipartUpload.start(s3, to, signal);
  try {
    for (const { key, sizeBytes } of segments)
      for (let offset = 0; offset < sizeBytes; offset += partBytes)
        await upload.copyPart(key, offset, Math.min(partBytes, sizeBytes - offset));
    await upload.complete();
  } catch (error) {
    // A failed abort must not hide the cause. Garbage collection aborts the upload later.
    await upload.abort().catch(() => {});
    throw error;
  }
}

const formatCopySource = (s3: S3Connection, key: string): string => encodeURI(`/${s3.bucket}/${s3.root}${key}`);

async function assertStoredSize(s3: S3Connection, key: string, sizeBytes: number): Promise<void> {
  const storedBytes = await readS3ObjectSize(s3, key);
  if (storedBytes !== sizeBytes)
    throw s3.createFault(`cannot write ${key}: the server stored ${storedBytes ?? 0} of ${sizeBytes} bytes`);
}

function ignoreNoSuchUpload(error: unknown): undefined {
  if (!hasS3Code(error, 'NoSuchUpload')) throw error;
}
