// Applies size limits and integrity checks to S3 responses before the AWS SDK parses them.
import { Readable } from 'node:stream';
import { readAtMost } from '../../../core/async/read-at-most.ts';
import { Fault } from '../../../core/fault.ts';
import { mapS3NetworkError, type S3ResponseHead } from './s3-errors.ts';

const MAX_DOCUMENT_BYTES = 16 * 1024 * 1024;
const MAX_ERROR_BYTES = 64 * 1024;

export interface RawS3Response extends S3ResponseHead {
  readonly body: Readable;
}

/** Returns the response that the SDK should parse. On its own, the SDK would buffer a document of any size. */
export async function checkS3Response(
  response: RawS3Response,
  request: { readonly commandName: string | undefined; readonly summary: string; readonly signal: AbortSignal },
): Promise<RawS3Response> {
  const { commandName, summary, signal } = request;
  if (response.statusCode >= 300) {
    // An oversized error page comes from a proxy, so only its status matters.
    const page = await readS3Body(response.body, MAX_ERROR_BYTES, signal);
    return { ...response, body: Readable.from(page ?? []) };
  }
  if (commandName === 'GetObjectCommand') return response;

  const document = await readS3Body(response.body, MAX_DOCUMENT_BYTES, signal);
  if (document === null)
    throw new Fault('ARCHIVE_DAMAGED', `${summary}: the response is larger than ${MAX_DOCUMENT_BYTES} bytes`);
  const body = Readable.from(document);
  // S3 can fail after it has sent status 200. The SDK misses such an error document if it ends with a newline.
  if (/<Error[\s>]/.test(document.toString('latin1'))) return { ...response, statusCode: 500, body };
  // The SDK would parse an unrelated page as an empty listing, which would let garbage collection delete live blobs.
  if (commandName === 'ListObjectsV2Command' && !document.includes('</ListBucketResult>'))
    throw new Fault('ARCHIVE_FAILED', `${summary}: the response is not a complete object listing`);
  return { ...response, body };
}

/** Throws TransientError if the connection closes before the end of the body. */
export async function* streamS3Body(body: Readable, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  try {
    yield* body;
  } catch (error) {
    throw mapS3NetworkError(error, signal);
  }
}

/** Returns null, and closes the connection, if the body is larger than `maxBytes`. */
export function readS3Body(body: Readable, maxBytes: number, signal: AbortSignal): Promise<Buffer | null> {
  return readAtMost(streamS3Body(body, signal), maxBytes);
}
