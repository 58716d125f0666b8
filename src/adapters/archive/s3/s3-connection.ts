// Sends AWS SDK commands to one bucket, with deadlines, retries and response limits. It follows no redirects.
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import type { $Command, S3ClientResolvedConfig, ServiceInputTypes, ServiceOutputTypes } from '@aws-sdk/client-s3';
import { Fault } from '../../../core/fault.ts';
import { asArchiveFault } from '../archive-fault.ts';
import { type RemoteRetryPolicy, retryTransient, type TimedWork, TransientError } from '../remote/retry.ts';
import { formatS3Url, type LoadedS3Client, loadS3Client, type S3Config, type S3Sdk } from './s3-client.ts';
import { mapS3NetworkError, mapS3ResponseError } from './s3-errors.ts';
import { checkS3Response, type RawS3Response } from './s3-response.ts';

/** A server-side copy gets a longer deadline, because the server moves all the data before it responds. */
const COPY_DEADLINE_FACTOR = 10;
/** How much of a request body may still wait in the network's buffers after its last slice was handed over. */
const BUFFERED_BYTES = 4 * 1024 * 1024;
const SLICE_BYTES = 256 * 1024;

type CommandFactory<Input extends ServiceInputTypes, Output extends ServiceOutputTypes> = (
  sdk: S3Sdk,
) => $Command<Input, Output, S3ClientResolvedConfig, ServiceInputTypes, ServiceOutputTypes>;

/** `serverMs` is the time in the response's Date header, or null if it has none. */
type S3Result<Output> = Output & { readonly serverMs: number | null };

interface RequestOptions {
  readonly signal?: AbortSignal | undefined;
  /** The size of the request body, which extends the deadline to allow for a slow uplink. */
  readonly bodyBytes?: number;
  readonly isCopy?: boolean;
}

/** The `summary` parameters start error messages, for example "cannot read KEY". */
export class S3Connection {
  readonly url: string;
  readonly bucket: string;
  /** The prefix of every key of the store. It is empty or ends with a slash. */
  readonly root: string;
  readonly #config: S3Config;
  readonly #retry: RemoteRetryPolicy;
  readonly #slowestBytesPerMs: number;
  #client: Promise<LoadedS3Client> | null = null;

  constructor(config: S3Config, retry: RemoteRetryPolicy, slowestBytesPerMs: number) {
    this.url = formatS3Url(config);
    this.bucket = config.bucket;
    this.root = config.prefix === '' ? '' : `${config.prefix}/`;
    this.#config = config;
    this.#retry = retry;
    this.#slowestBytesPerMs = slowestBytesPerMs;
  }

  locate(key: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.bucket, Key: `${this.root}${key}` };
  }

  /**
   * Loads the AWS SDK and creates the client. Await this call before starting a timeout, so that the loading time does
   * not count against the server.
   */
  load(): Promise<LoadedS3Client> {
    this.#client ??= loadS3Client(this.#config).catch((error: unknown) => {
      this.#client = null;
      throw error;
    });
    return this.#client;
  }

  send<Input extends ServiceInputTypes, Output extends ServiceOutputTypes>(
    summary: string,
    createCommand: CommandFactory<Input, Output>,
    options: RequestOptions = {},
  ): Promise<S3Result<Output>> {
    return this.withRetry(summary, (...attempt) => this.sendOnce(summary, createCommand, ...attempt), options);
  }

  async withRetry<T>(
    summary: string,
    work: TimedWork<T>,
    { signal, bodyBytes = 0, isCopy = false }: RequestOptions = {},
  ): Promise<T> {
    await this.load();
    const deadlineMs =
      this.#retry.deadlineMs * (isCopy ? COPY_DEADLINE_FACTOR : 1) +
      Math.min(bodyBytes, BUFFERED_BYTES) / this.#slowestBytesPerMs;
    const delayMs = bodyBytes === 0 ? 0 : (this.#config.uploadLimit?.getMaxDelayMs(bodyBytes) ?? 0);
    const policy = { ...this.#retry, deadlineMs: deadlineMs + delayMs };
    return await retryTransient(`${this.url}: ${summary}`, policy, signal, work);
  }

  /** Sends a command with no deadline other than `signal`. Throws TransientError if a retry may succeed. */
  async sendOnce<Input extends ServiceInputTypes, Output extends ServiceOutputTypes>(
    summary: string,
    createCommand: CommandFactory<Input, Output>,
    signal: AbortSignal,
    onProgress: () => void = () => {},
  ): Promise<S3Result<Output>> {
    const { sdk, client } = await this.load();
    const fullSummary = `${this.url}: ${summary}`;
    const command = createCommand(sdk);
    let response: RawS3Response | undefined;
    // The lowest priority of the last step puts this middleware between the HTTP handler and the SDK's parser.
    command.middlewareStack.add(
      (next, { commandName }) =>
        async (args) => {
          // The request is signed and has its Content-Length by now, so its body can be sent in slices.
          const request = args.request as { body?: unknown };
          const { uploadLimit } = this.#config;
          if (request.body instanceof Uint8Array && (uploadLimit || request.body.length > BUFFERED_BYTES)) {
            const slices = sliceBody(request.body, onProgress);
            request.body = Readable.from(uploadLimit?.pace(slices) ?? slices, { objectMode: false });
          }
          const result = await next(args).catch((error: unknown) => {
            throw mapS3NetworkError(error, signal);
          });
          response = result.response as RawS3Response;
          return { response: await checkS3Response(response, { commandName, summary: fullSummary, signal }) };
        },
      { step: 'deserialize', priority: 'low' },
    );
    try {
      const output = await client.send(command, { abortSignal: signal });
      return { ...output, serverMs: Date.parse(response?.headers['date'] ?? '') || null };
    } catch (error) {
      response?.body.destroy();
      signal.throwIfAborted();
      if (error instanceof Fault || error instanceof TransientError) throw error;
      if (!response) throw asArchiveFault(error, fullSummary);
      throw mapS3ResponseError(error, response, fullSummary, this.#config.region);
    }
  }

  createFault(message: string): Fault {
    return new Fault('ARCHIVE_FAILED', `${this.url}: ${message}`);
  }

  async close(): Promise<void> {
    const loaded = await this.#client?.catch(() => null);
    this.#client = null;
    loaded?.client.destroy();
  }
}

/** The socket asks for a slice when it has room again, which shows that the upload moves. */
function* sliceBody(body: Uint8Array, onProgress: () => void): Generator<Uint8Array> {
  for (let offset = 0; offset < body.length; offset += SLICE_BYTES) {
    if (offset >= BUFFERED_BYTES) onProgress();
    yield body.subarray(offset, offset + SLICE_BYTES);
  }
}

/** Adds Content-MD5 to a request body, because a bucket with Object Lock requires it. */
export const withContentMd5 = (bytes: Uint8Array): { readonly Body: Uint8Array; readonly ContentMD5: string } => ({
  Body: bytes,
  ContentMD5: createHash('md5').update(bytes).digest('base64'),
});
