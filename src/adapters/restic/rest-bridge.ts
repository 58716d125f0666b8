// Serves a store's restic repository to restic, as its REST backend, for the length of one operation. A restic on this
// host connects over loopback, and one in a helper container over the container's streams or a Unix socket. restic
// thereby uses the store's own credentials, host keys, proxy, retries and encryption, and never sees them.
import { createHash, type Hash, randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type OutgoingHttpHeaders, type Server } from 'node:http';
import { createServer as createHttp2Server, type Http2ServerRequest, type Http2ServerResponse } from 'node:http2';
import type { AddressInfo } from 'node:net';
import type { Duplex, Readable } from 'node:stream';
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { asArchiveFault } from '../archive/archive-fault.ts';
import { collectBuffers } from '../process/collect-buffers.ts';
import { withPackReader } from './pack-reader.ts';
import { ID, MAX_FILE_BYTES, type RepositoryFiles, toFilePath } from './repository-files.ts';

const FOLDER_AND_ID = /^\/((?:data|index|keys|locks|snapshots)\/)([0-9a-f]{64})?$/;
const LISTING_TYPE = 'application/vnd.x.restic.rest.v2';
/** The HTTP/2 window, which is large so that an upload can fill a link with a long round trip. */
const WINDOW_BYTES = 16 * 1024 * 1024;
/**
 * The limit on concurrent HTTP/2 streams, each of which may hold a file in memory. restic opens one for each
 * connection, and one for its lock.
 */
const MAX_STREAMS = 6;
/** Large enough for nearly every pack. The part of a buffer that is never written to costs no memory. */
const PACK_BUFFER_BYTES = 32 * 1024 * 1024;
/** How much of an HTTP/2 reply may wait to be sent. */
const SLICE_BYTES = 256 * 1024;

type Request = IncomingMessage | Http2ServerRequest;

interface Reply {
  readonly status: number;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: Uint8Array | string;
  /** Called once `body` has been sent, after which its memory may be used again. */
  readonly onSent?: () => void;
}

export class RestBridge {
  readonly #files: RepositoryFiles;
  readonly #password = randomBytes(24).toString('hex');
  readonly #failed = new AbortController();
  readonly #pending = new Set<Promise<Reply>>();
  #server: Server | null = null;
  #stream: Duplex | null = null;
  /** Buffers for packs that are not in use. A new buffer for each pack would make V8 collect its whole heap each time. */
  readonly #packBuffers: Buffer[] = [];
  /** Set only when serving a helper container, since `files` then keeps no pack's bytes after a write. */
  #reusesUploadBuffers = false;
  #checksPacks = true;
  /** Aborts with the store's first error. restic must then be stopped, because it would retry for 15 minutes. */
  readonly failure: AbortSignal = this.#failed.signal;
  sentBytes = 0;
  /** Whether restic asked for a file that is missing or damaged. */
  hasFoundDamage = false;
  /** Called at the start and at the end of each request. */
  onRequest: () => void = () => {};

  static async start(files: RepositoryFiles): Promise<RestBridge> {
    const bridge = new RestBridge(files);
    bridge.#server = createServer(async (request, response) => {
      const isAuthorized = bridge.#isAuthorized(request.headers.authorization ?? '');
      const reply = isAuthorized ? await bridge.#reply(request) : { status: 401 };
      response.writeHead(reply.status, listHeaders(reply)).end(reply.body, reply.onSent);
    });
    await once(bridge.#server.listen(0, '127.0.0.1'), 'listening');
    return bridge;
  }

  constructor(files: RepositoryFiles) {
    this.#files = withPackReader(files);
  }

  /** The value for RESTIC_REPOSITORY. Its password keeps the host's other users out. */
  get address(): string {
    return `rest:http://windlass:${this.#password}@127.0.0.1:${(this.#server!.address() as AddressInfo).port}/`;
  }

  /** Whether a request is waiting for the store or for its own body. */
  get isBusy(): boolean {
    return this.#pending.size > 0;
  }

  /**
   * Answers a restic on this host, which could change the store anyway. Its packs are not hashed again, because restic
   * has verified them and no network lies between.
   */
  async serveSocket(path: string): Promise<void> {
    this.#reusesUploadBuffers = true;
    this.#checksPacks = false;
    // While restic waits for the store, a timeout would only make it send the same pack again.
    this.#server = createServer({ requestTimeout: 0, keepAliveTimeout: 0 }, async (request, response) => {
      const reply = await this.#reply(request);
      response.writeHead(reply.status, listHeaders(reply)).end(reply.body, reply.onSent);
    });
    await once(this.#server.listen(path), 'listening');
  }

  /** Answers HTTP/2, which restic speaks to rclone, until the stream ends. */
  serveStream(stream: Duplex): void {
    this.#reusesUploadBuffers = true;
    this.#stream = stream;
    const settings = { initialWindowSize: WINDOW_BYTES, maxFrameSize: 1024 * 1024, maxConcurrentStreams: MAX_STREAMS };
    // The limit on memory is in megabytes, and counts the replies that wait to be sent.
    const maxSessionMemory = (MAX_STREAMS * MAX_FILE_BYTES) / 1e6 + 100;
    const server = createHttp2Server(
      { settings, maxSessionMemory: Math.ceil(maxSessionMemory) },
      async (request, response) => sendInSlices(response, await this.#reply(request)),
    );
    server.on('session', (session) => session.setLocalWindowSize(WINDOW_BYTES)).emit('connection', stream);
  }

  /** Waits until no request uses the store. */
  async drain(): Promise<void> {
    await Promise.all(this.#pending);
  }

  close(): void {
    this.#stream?.destroy();
    this.#server?.close();
    this.#server?.closeAllConnections();
  }

  async #reply(request: Request): Promise<Reply> {
    const answering = this.#answer(request).catch((error: unknown): Reply => {
      this.#failed.abort(asArchiveFault(error, `cannot access ${this.#files.url}`));
      return { status: 403 };
    });
    this.#pending.add(answering);
    this.onRequest();
    const reply = await answering;
    this.onRequest();
    this.#pending.delete(answering);
    collectBuffers(reply.body?.length ?? 0);
    return reply;
  }

  async #answer(request: Request): Promise<Reply> {
    const { method, url = '', headers } = request;
    if (method === 'POST' && url === '/?create=true') return { status: 200 };
    const [, folder = '', id] = FOLDER_AND_ID.exec(url) ?? [];
    if (folder === '' && url !== '/config') return { status: 400 };
    if (folder !== '' && id === undefined) return method === 'GET' ? await this.#list(folder) : { status: 405 };
    const path = id === undefined ? 'config' : toFilePath(folder, id);
    switch (method) {
      case 'HEAD': {
        const sizeBytes = await this.#files.getSize(path);
        return sizeBytes === null
          ? { status: 404 }
          : { status: 200, headers: { 'Content-Length': Math.max(sizeBytes, 0) } };
      }
      case 'GET':
        return await this.#read(path, id, headers.range ?? '');
      case 'POST':
        return await this.#write(path, id, request);
      case 'DELETE':
        // Credentials that may not delete can still replicate. Their locks go stale and are removed by the next prune.
        await this.#files.remove(path).catch(folder === 'locks/' ? ignoreCodes('ARCHIVE_DENIED') : undefined);
        return { status: 200 };
      default:
        return { status: 405 };
    }
  }

  #isAuthorized(header: string): boolean {
    const [given, expected] = [Buffer.from(header), Buffer.from(`Basic ${btoa(`windlass:${this.#password}`)}`)];
    return given.length === expected.length && timingSafeEqual(given, expected);
  }

  async #list(folder: string): Promise<Reply> {
    const files = (await this.#files.list(folder)).filter(({ name }) => ID.test(name));
    const body = JSON.stringify(files.map(({ name, sizeBytes }) => ({ name, size: sizeBytes })));
    return { status: 200, headers: { 'Content-Type': LISTING_TYPE }, body };
  }

  async #read(path: string, id: string | undefined, range: string): Promise<Reply> {
    const [, first = '0', last] = /^bytes=(\d{1,12})-(\d{1,12})?$/.exec(range) ?? [];
    const fromByte = Number(first);
    const length = last === undefined ? null : Number(last) - fromByte + 1;
    if (length !== null && (length < 1 || length > MAX_FILE_BYTES)) return { status: 416 };
    const buffer = length !== null && length <= PACK_BUFFER_BYTES ? this.#takeBuffer() : undefined;
    const body = await this.#files.read(path, fromByte, length ?? MAX_FILE_BYTES, buffer).catch((error: unknown) => {
      if (!(error instanceof Fault && error.code === 'ARCHIVE_DAMAGED')) throw error;
      // The store has found the file damaged, so restic gets zeros. They fail restic's own check, after which it can
      // still salvage the other parts of a pack.
      this.hasFoundDamage = true;
      return Buffer.alloc(length ?? 1);
    });
    const isWholeFile = length === null && fromByte === 0;
    const isDamaged =
      body === null ||
      (length !== null && body.length < length) ||
      (isWholeFile && id !== undefined && sha256Hex(body) !== id);
    // A missing lock file is not damage, because its owner may release it at any time.
    if (isDamaged && !path.startsWith('locks/')) this.hasFoundDamage = true;
    if (body === null) return { status: 404 };
    return { status: isWholeFile ? 200 : 206, body, onSent: () => buffer && this.#packBuffers.push(buffer) };
  }

  async #write(path: string, id: string | undefined, request: Request): Promise<Reply> {
    const length = Number(request.headers['content-length']);
    if (!(length <= MAX_FILE_BYTES)) return { status: 400 };
    const isPack = path.startsWith('data/');
    const isReusable = this.#reusesUploadBuffers && isPack && length <= PACK_BUFFER_BYTES;
    const buffer = isReusable ? this.#takeBuffer() : Buffer.allocUnsafe(length);
    const bytes = buffer.subarray(0, length);
    const hash = id !== undefined && (this.#checksPacks || !isPack) ? createHash('sha256') : null;
    // restic abandons its other uploads when one of its own steps fails. That is no error of the store.
    if (!(await readBody(request, bytes, hash)) || (hash && hash.digest('hex') !== id)) return { status: 400 };
    await this.#files.write(path, bytes);
    if (isReusable) this.#packBuffers.push(buffer);
    this.sentBytes += length;
    return { status: 200 };
  }

  #takeBuffer(): Buffer {
    return this.#packBuffers.pop() ?? Buffer.allocUnsafe(PACK_BUFFER_BYTES);
  }
}

const listHeaders = ({ headers, body = '' }: Reply): OutgoingHttpHeaders => ({
  'Content-Length': Buffer.byteLength(body),
  ...headers,
});

/**
 * Sends an HTTP/2 reply, a slice at a time. Node.js copies each frame into a new buffer. If megabytes of those waited to
 * be sent, they would outlive the cheap collections of young objects.
 */
async function sendInSlices(response: Http2ServerResponse, reply: Reply): Promise<void> {
  if (response.stream.destroyed) return;
  response.writeHead(reply.status, listHeaders(reply));
  const body = typeof reply.body === 'string' ? Buffer.from(reply.body) : (reply.body ?? Buffer.alloc(0));
  for (let offset = 0; offset < body.length; offset += SLICE_BYTES) {
    const slice = body.subarray(offset, offset + SLICE_BYTES);
    const error = await new Promise((resolve) => response.write(slice, resolve));
    if (error || response.stream.destroyed) return;
    collectBuffers(slice.length);
  }
  response.end();
  reply.onSent?.();
}

/**
 * Reads the request's body into `buffer`, and returns false unless it has exactly that length. It listens for events,
 * because an iterator would copy the body once more. The body is hashed as it arrives, since hashing a whole pack at
 * once would hold up all other work.
 */
async function readBody(request: Request, buffer: Buffer, hash: Hash | null): Promise<boolean> {
  let filled = 0;
  const onData = (chunk: Buffer): void => {
    if (filled < buffer.length) chunk.copy(buffer, filled);
    filled += chunk.length;
    hash?.update(chunk);
    collectBuffers(chunk.length);
  };
  const body: Readable = request;
  body.on('data', onData);
  const isComplete = await new Promise<boolean>((resolve) => {
    body.once('end', () => resolve(true)).once('close', () => resolve(false));
    body.on('error', () => resolve(false));
  });
  body.off('data', onData);
  return isComplete && filled === buffer.length;
}
