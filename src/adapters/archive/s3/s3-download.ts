// Reads the content and size of S3 objects. Each function returns null if the object does not exist.
import type { Readable } from 'node:stream';
import type { GetObjectCommandOutput } from '@aws-sdk/client-s3';
import { Fault } from '../../../core/fault.ts';
import { TransientError } from '../remote/retry.ts';
import type { S3Connection } from './s3-connection.ts';
import { hasS3Code, hasS3Status, IN_COLD_STORAGE } from './s3-errors.ts';
import { readS3Body, streamS3Body } from './s3-response.ts';

const RANGE_NOT_SATISFIABLE = 416;
/** An unwanted body up to this size is read, so that its connection can be reused. */
const MAX_DRAINED_BYTES = 64 * 1024;

export function readS3Object(s3: S3Connection, key: string, maxBytes: number): Promise<Uint8Array | null> {
  return s3.withRetry(`cannot read ${key}`, async (signal) => {
    const object = await getObject(s3, key, undefined, signal);
    if (object === null) return null;
    const bytes = await readS3Body(object.body, maxBytes, signal);
    if (bytes === null) throw new Fault('ARCHIVE_DAMAGED', `${s3.url}: ${key} is larger than ${maxBytes} bytes`);
    return bytes;
  });
}

/** Uses a one-byte GET, because a HEAD response has no body to distinguish a missing bucket from a missing object. */
export function readS3ObjectSize(s3: S3Connection, key: string): Promise<number | null> {
  return s3.withRetry(`cannot look up ${key}`, async (signal) => {
    try {
      const object = await getObject(s3, key, 'bytes=0-0', signal);
      if (object === null) return null;
      const { body, ContentLength, ContentRange = '', $metadata } = object;
      // A server may ignore the range and send the whole object.
      if (Number(ContentLength) <= MAX_DRAINED_BYTES) await readS3Body(body, MAX_DRAINED_BYTES, signal);
      else body.destroy();
      const total = /^bytes 0-\d+\/(\d+)$/.exec(ContentRange)?.[1];
      const sizeBytes = Number(total ?? ($metadata.httpStatusCode === 200 ? ContentLength : undefined));
      if (!Number.isSafeInteger(sizeBytes)) throw s3.createFault(`the server did not report the size of ${key}`);
      return sizeBytes;
    } catch (error) {
      if (hasS3Status(error, RANGE_NOT_SATISFIABLE)) return 0;
      if (hasS3Code(error, IN_COLD_STORAGE)) return await readColdObjectSize(s3, key, signal);
      throw error;
    }
  });
}

async function readColdObjectSize(s3: S3Connection, key: string, signal: AbortSignal): Promise<number> {
  const summary = `cannot look up ${key}`;
  const { ContentLength } = await s3.sendOnce(summary, (sdk) => new sdk.HeadObjectCommand(s3.locate(key)), signal);
  if (ContentLength === undefined) throw s3.createFault(`the server did not report the size of ${key}`);
  return ContentLength;
}

/** Throws TransientError if the server sends nothing for `idleMs`. Time spent in the consumer does not count. */
export async function streamS3Object(
  s3: S3Connection,
  key: string,
  options: {
    readonly fromByte: number;
    readonly maxBytes: number | undefined;
    readonly idleMs: number;
    readonly signal: AbortSignal | undefined;
  },
): Promise<AsyncIterable<Uint8Array> | null> {
  const { fromByte, maxBytes, idleMs } = options;
  const lastByte = maxBytes === undefined ? '' : fromByte + maxBytes - 1;
  const range = fromByte === 0 && maxBytes === undefined ? undefined : `bytes=${fromByte}-${lastByte}`;
  await s3.load();
  const idle = new AbortController();
  const signal = options.signal ? AbortSignal.any([options.signal, idle.signal]) : idle.signal;
  const startIdleTimer = (): NodeJS.Timeout =>
    setTimeout(() => idle.abort(new TransientError(`the server sent no data for ${idleMs / 1000} s`)), idleMs);

  async function* readChunks(body: Readable): AsyncGenerator<Uint8Array> {
    let chunkTimer = startIdleTimer();
    try {
      for await (const chunk of streamS3Body(body, signal)) {
        clearTimeout(chunkTimer);
        yield chunk;
        chunkTimer = startIdleTimer();
      }
    } finally {
      clearTimeout(chunkTimer);
    }
  }

  const responseTimer = startIdleTimer();
  try {
    const object = await getObject(s3, key, range, signal);
    if (object === null) return null;
    if (fromByte === 0 || object.$metadata.httpStatusCode === 206) return readChunks(object.body);
    object.body.destroy();
    throw s3.createFault(`cannot resume reading ${key}: the server does not support range requests`);
  } catch (error) {
    // The previous attempt was interrupted just after the last byte, or the object is empty.
    if (range !== undefined && hasS3Status(error, RANGE_NOT_SATISFIABLE)) return emptyStream();
    throw error;
  } finally {
    clearTimeout(responseTimer);
  }
}

async function getObject(
  s3: S3Connection,
  key: string,
  range: string | undefined,
  signal: AbortSignal,
): Promise<(GetObjectCommandOutput & { readonly body: Readable }) | null> {
  try {
    const input = { ...s3.locate(key), Range: range };
    const output = await s3.sendOnce(`cannot read ${key}`, (sdk) => new sdk.GetObjectCommand(input), signal);
    return { ...output, body: output.Body as Readable };
  } catch (error) {
    // Only S3's own error code proves that the object is missing. A bare 404 may come from a proxy.
    if (hasS3Status(error, 404) && hasS3Code(error, 'NoSuchKey')) return null;
    throw error;
  }
}

async function* emptyStream(): AsyncGenerator<Uint8Array> {}
