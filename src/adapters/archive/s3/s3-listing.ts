// Pages through the objects and the incomplete multipart uploads of an S3 archive store.
import type { ListMultipartUploadsCommandInput, ListObjectsV2CommandInput } from '@aws-sdk/client-s3';
import type { RemoteObjectInfo } from '../remote/remote-objects.ts';
import type { S3Connection } from './s3-connection.ts';
import { isS3Refusal } from './s3-errors.ts';

const MAX_PAGES = 100_000;

/** Throws instead of returning a partial listing, in which the omitted objects would look deleted. */
export async function listS3Objects(
  s3: S3Connection,
  folder: string,
  maxKeys: number,
): Promise<readonly RemoteObjectInfo[]> {
  const summary = `cannot list ${folder}`;
  const prefix = `${s3.root}${folder}`;
  const objects: RemoteObjectInfo[] = [];
  const seenTokens = new Set<string>();
  let input: ListObjectsV2CommandInput = { Bucket: s3.bucket, Prefix: prefix };
  for (;;) {
    const page = await s3.send(summary, (sdk) => new sdk.ListObjectsV2Command(input));
    for (const { Key = '', Size = 0, LastModified, ETag } of page.Contents ?? []) {
      const changedAtMs = Number(LastModified);
      if (!Key.startsWith(prefix) || !Number.isSafeInteger(Size) || Number.isNaN(changedAtMs))
        throw s3.createFault(`${summary}: the server returned an entry with an invalid key, size or date`);
      objects.push({
        key: Key.slice(s3.root.length),
        sizeBytes: Size,
        modifiedAtMs: changedAtMs,
        version: ETag || null,
      });
    }
    if (objects.length > maxKeys) throw s3.createFault(`${summary}: it contains more than ${maxKeys} objects`);
    if (!page.IsTruncated) return objects;
    const token = page.NextContinuationToken;
    if (!token || seenTokens.has(token) || seenTokens.size > MAX_PAGES)
      throw s3.createFault(`${summary}: the server truncated the listing and gave no usable continuation token`);
    seenTokens.add(token);
    input = { ...input, ContinuationToken: token };
  }
}

/** Yields the store's own incomplete uploads that are older than `olderThanMs` according to the server's clock. */
export async function* listStaleS3Uploads(
  s3: S3Connection,
  olderThanMs: number,
): AsyncGenerator<{ readonly key: string; readonly uploadId: string }> {
  const seenMarkers = new Set<string>();
  let input: ListMultipartUploadsCommandInput = { Bucket: s3.bucket, Prefix: s3.root };
  for (;;) {
    const page = await s3
      .send('cannot list incomplete uploads', (sdk) => new sdk.ListMultipartUploadsCommand(input))
      .catch((error: unknown) => {
        // Some servers cannot list incomplete uploads, and doing so needs a separate permission. A lifecycle rule of
        // the bucket then has to remove such uploads.
        if (isS3Refusal(error)) return null;
        throw error;
      });
    if (page === null || page.serverMs === null) return;
    for (const { Key = '', UploadId, Initiated } of page.Uploads ?? []) {
      const key = Key.startsWith(s3.root) ? Key.slice(s3.root.length) : '';
      const isStale = page.serverMs - Number(Initiated) > olderThanMs;
      if (UploadId && isStale && /^(blobs|incoming)\//.test(key)) yield { key, uploadId: UploadId };
    }
    const marker = `${page.NextKeyMarker} ${page.NextUploadIdMarker}`;
    // If the server's paging is broken, the remaining uploads wait for the next garbage collection.
    if (!page.IsTruncated || !page.NextKeyMarker || seenMarkers.has(marker) || seenMarkers.size > MAX_PAGES) return;
    seenMarkers.add(marker);
    input = { ...input, KeyMarker: page.NextKeyMarker, UploadIdMarker: page.NextUploadIdMarker || undefined };
  }
}
