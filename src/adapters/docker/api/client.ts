// HTTP transport for the Docker Engine API. Every call has a deadline and a size limit, and fails with a Fault.

import http from 'node:http';
import https from 'node:https';
import type { Socket } from 'node:net';
import { pipeline, Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { raceAbort } from '../../../core/async/race.ts';
import { readAtMost } from '../../../core/async/read-at-most.ts';
import { DOCKER_WORDINGS } from '../../../core/docker-wordings.ts';
import { asFault, Fault, getErrorMessage } from '../../../core/fault.ts';
import { parseJsonMap } from '../../../core/json.ts';
import { isOlderVersion } from '../../../core/older-version.ts';
import { hasWording } from '../../../core/wording.ts';
import { classifyEngineError } from '../engine-errors.ts';
import {
  createUnreachableFault,
  describeEngine,
  type EngineHost,
  getEngineAddress,
  parseEngineAddress,
} from './endpoint.ts';
import { isTlsErrorCode, readTlsOptions, type TlsOptions } from './tls.ts';

export interface ApiRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly path: string;
  readonly query?: Readonly<Record<string, string | number | boolean | undefined>>;
  /** A Buffer is sent as a tar archive, and any other value as JSON. */
  readonly body?: unknown;
  /** A tar archive of any size, streamed instead of `body`. */
  readonly upload?: AsyncIterable<Uint8Array>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
  /** The deadline covers the whole response, or only the response headers for a stream. */
  readonly deadlineMs?: number;
  readonly maxBytes?: number;
  /** Status codes that count as success in addition to 2xx. */
  readonly accept?: readonly number[];
  /** Omits the API version prefix from the path. */
  readonly unversioned?: boolean;
}

export interface ApiResponse {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
  /** The connection that carried the response. It stays open for further calls. */
  readonly socket?: Socket;
}

export interface ApiClientLimits {
  readonly deadlineMs: number;
  readonly maxBytes: number;
  readonly maxSockets: number;
}

// The range of API versions that this client supports. It uses the newest one that the engine also supports.
const MAX_API_VERSION = '1.51';
const MIN_API_VERSION = '1.41';

const CONNECTION_ERROR_CODES = new Set([
  'ECONNREFUSED',
  'ECONNRESET',
  'ENOENT',
  'EACCES',
  'EPERM',
  'EPIPE',
  'ENOTSOCK',
  'ETIMEDOUT',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ENOTFOUND',
  'EAI_AGAIN',
  'HPE_INVALID_CONSTANT',
  'ERR_STREAM_PREMATURE_CLOSE',
]);

/** The engine reads images without a lock, so these requests can fail while it removes any other image. */
const IMAGE_READS = /^\/(?:images\/(?:.+\/)?json|system\/df)$/;
const IMAGE_READ_DELAYS_MS = [50, 200, 500, 1_000];

export interface ApiClient {
  readonly host: EngineHost;
  /** Returns the engine version and the negotiated API version. The result is cached until the connection is lost. */
  version(): Promise<{ readonly api: string; readonly engine: string }>;
  send(request: ApiRequest): Promise<ApiResponse>;
  json<T>(request: ApiRequest): Promise<T>;
  /** Streams the response on its own connection, without a size limit. Destroy it or abort `signal` to stop. */
  stream(request: ApiRequest): Promise<http.IncomingMessage>;
  /** Like `stream`, but returns the connection itself, which then carries data in both directions. */
  hijack(request: ApiRequest): Promise<Socket>;
  close(): void;
}

/** `redact` is applied to the engine's error messages, which may quote a command or an environment variable. */
export function openApiClient(
  host: EngineHost,
  limits: ApiClientLimits,
  redact: (text: string) => string = (text) => text,
): ApiClient {
  const address = parseEngineAddress(host.url);
  const module = host.certificates === null ? http : https;
  const target: https.RequestOptions =
    address.kind === 'socket' ? { socketPath: address.path } : { host: address.hostname, port: address.port };
  const agentOptions = { keepAlive: true, maxSockets: limits.maxSockets };
  const agent = new module.Agent(agentOptions);
  const streamAgent = new module.Agent({ ...agentOptions, keepAlive: false, maxSockets: Number.POSITIVE_INFINITY });
  // Upgraded connections are tracked here so that they can be closed, because an HTTP agent forgets them.
  const hijacked = new Set<Socket>();
  // The certificates are read on first use, so that commands that need no engine work without them.
  let tls: TlsOptions | null = null;
  let engineVersion: string | null = null;
  let negotiated: Promise<{ readonly api: string; readonly engine: string }> | null = null;

  const unsubscribe = host.gate?.onLoss(closeSockets);

  function closeSockets(): void {
    agent.destroy();
    streamAgent.destroy();
    for (const socket of hijacked) socket.destroy();
  }

  function toRequestFault(error: unknown, request: ApiRequest, deadline: AbortSignal): Fault {
    if (request.signal?.aborted) return toAbortFault(request.signal);
    const endpoint = `${request.method} ${request.path}`;
    if (deadline.aborted) {
      host.gate?.invalidate();
      return new Fault('ENGINE_TIMEOUT', `${describeEngine(host)} did not respond to ${endpoint} in time`, {
        data: { host: getEngineAddress(host) },
      });
    }
    if (error instanceof Fault) return error;
    const code = (error as NodeJS.ErrnoException).code ?? '';
    const message = getErrorMessage(error);
    if (!CONNECTION_ERROR_CODES.has(code) && !isTlsErrorCode(code) && !/socket hang up|aborted/.test(message))
      return asFault(error, 'ENGINE_REFUSED');
    negotiated = null;
    // The certificates may have been renewed.
    tls = null;
    host.gate?.invalidate();
    return createUnreachableFault(host, message, {}, error);
  }

  async function passGate(signal: AbortSignal): Promise<void> {
    if (!host.gate) return;
    const { version: current } = await raceAbort(host.gate.pass(), signal);
    // An upgraded or replaced engine may support other API versions.
    if (engineVersion !== null && current !== engineVersion) negotiated = null;
    engineVersion = current;
  }

  /** Resolves as soon as the response headers arrive. */
  async function startRequest(
    request: ApiRequest,
    signal: AbortSignal,
    requestAgent: http.Agent,
  ): Promise<http.IncomingMessage> {
    await passGate(signal);
    const prefix = request.unversioned ? '' : `/v${(await raceAbort(version(), signal)).api}`;
    const { payload, type } = encodeBody(request.body);
    tls ??= await readTlsOptions(host);
    const options: https.RequestOptions = {
      ...target,
      ...tls,
      agent: requestAgent,
      method: request.method,
      path: `${prefix}${request.path}${formatQuery(request)}`,
      headers: {
        // Over TCP the default Host header must stay, because the engine's certificate is verified against it.
        ...(address.kind === 'socket' ? { host: 'docker' } : {}),
        ...(type === null ? {} : { 'content-type': type }),
        ...(request.upload ? { 'content-type': 'application/x-tar' } : {}),
        ...(request.method === 'GET' || request.upload ? {} : { 'content-length': payload?.length ?? 0 }),
        ...request.headers,
      },
      signal,
    };
    const sendOnce = (): Promise<{ head: http.IncomingMessage } | { error: unknown; stale: boolean }> =>
      new Promise((resolve) => {
        const outgoing = module.request(options);
        outgoing.once('response', (head) => resolve({ head }));
        outgoing.once('upgrade', (head, socket, received) => {
          hijacked.add(socket);
          socket.on('error', () => {}).once('close', () => hijacked.delete(socket));
          if (received.length > 0) socket.unshift(received);
          resolve({ head });
        });
        outgoing.on('error', (error) => resolve({ error, stale: outgoing.reusedSocket }));
        if (!request.upload) outgoing.end(payload);
        else {
          // If reading the upload fails, that error is reported, and not the connection reset that it causes.
          const source = Readable.from(request.upload).once('error', (error) => resolve({ error, stale: false }));
          pipeline(source, outgoing, () => {});
        }
      });
    let outcome = await sendOnce();
    // A healthy engine may have closed an idle keep-alive connection, and a GET is safe to retry.
    if ('error' in outcome && outcome.stale && request.method === 'GET' && !signal.aborted) {
      host.gate?.invalidate();
      await passGate(signal);
      outcome = await sendOnce();
    }
    if ('error' in outcome) throw outcome.error;
    return outcome.head;
  }

  async function checkStatus(response: http.IncomingMessage, request: ApiRequest): Promise<void> {
    const status = response.statusCode ?? 0;
    if ((status >= 200 && status < 300) || request.accept?.includes(status)) return;
    const text = (await readAll(response, 256 * 1024, request.path)).toString('utf8');
    throw classifyEngineError(redact(extractErrorMessage(text)) || `status ${status}`, 'ENGINE_REFUSED', { status });
  }

  function send(request: ApiRequest): Promise<ApiResponse> {
    return request.method === 'GET' && IMAGE_READS.test(request.path) ? readImages(request) : exchange(request);
  }

  /** Repeats a failed read. If it keeps failing, the error has no status, so that no caller takes the image for absent. */
  async function readImages(request: ApiRequest): Promise<ApiResponse> {
    for (let attempt = 0; ; attempt++) {
      const response = await exchange({ ...request, accept: [404, 500] });
      const { status, body } = response;
      if (status < 300) return response;
      const message = redact(extractErrorMessage(body.toString('utf8'))) || `status ${status}`;
      if (
        status === 404 &&
        /^\/images\/.+\//.test(request.path) &&
        !hasWording(DOCKER_WORDINGS.removedImagePart, message)
      ) {
        if (request.accept?.includes(status)) return response;
        throw classifyEngineError(message, 'ENGINE_REFUSED', { status });
      }
      const delayMs = IMAGE_READ_DELAYS_MS[attempt];
      if (delayMs === undefined) throw new Fault('ENGINE_REFUSED', message);
      await sleep(delayMs);
    }
  }

  async function exchange(request: ApiRequest): Promise<ApiResponse> {
    const deadline = AbortSignal.timeout(request.deadlineMs ?? limits.deadlineMs);
    const signal = request.signal ? AbortSignal.any([request.signal, deadline]) : deadline;
    try {
      signal.throwIfAborted();
      const response = await startRequest(request, signal, agent);
      const { socket } = response;
      await checkStatus(response, request);
      const body = await readAll(response, request.maxBytes ?? limits.maxBytes, request.path);
      return { status: response.statusCode ?? 0, headers: response.headers, body, socket };
    } catch (error) {
      throw toRequestFault(error, request, deadline);
    }
  }

  // All callers share this request, so it does not use any caller's abort signal.
  function version(): Promise<{ readonly api: string; readonly engine: string }> {
    if (negotiated !== null) return negotiated;
    const negotiation = send({ method: 'GET', path: '/version', unversioned: true }).then((response) => {
      const { ApiVersion, MinAPIVersion, Version } = parseJson<Record<string, unknown>>(response.body, '/version');
      const api = String(ApiVersion ?? '');
      const oldest = String(MinAPIVersion ?? '0');
      if (isOlderVersion(api, MIN_API_VERSION)) {
        throw new Fault(
          'ENGINE_TOO_OLD',
          `the Docker engine supports API ${api}, but Windlass requires ${MIN_API_VERSION} or newer`,
        );
      }
      if (isOlderVersion(MAX_API_VERSION, oldest)) {
        throw new Fault(
          'ENGINE_REFUSED',
          `the Docker engine requires API ${oldest} or newer, but this version of Windlass supports up to ${MAX_API_VERSION}`,
        );
      }
      return { api: isOlderVersion(api, MAX_API_VERSION) ? api : MAX_API_VERSION, engine: String(Version ?? '') };
    });
    negotiated = negotiation;
    // A failed negotiation is not cached.
    negotiation.catch(() => {
      if (negotiated === negotiation) negotiated = null;
    });
    return negotiation;
  }

  async function stream(request: ApiRequest): Promise<http.IncomingMessage> {
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(), request.deadlineMs ?? limits.deadlineMs);
    const signal = request.signal ? AbortSignal.any([request.signal, deadline.signal]) : deadline.signal;
    try {
      signal.throwIfAborted();
      const response = await startRequest(request, signal, streamAgent);
      await checkStatus(response, request);
      return response;
    } catch (error) {
      throw toRequestFault(error, request, deadline.signal);
    } finally {
      clearTimeout(timer);
    }
  }

  return {
    host,
    version,
    send,
    async json<T>(request: ApiRequest): Promise<T> {
      return parseJson<T>((await send(request)).body, request.path);
    },
    stream,
    async hijack(request) {
      const response = await stream({ ...request, headers: { connection: 'Upgrade', upgrade: 'tcp' }, accept: [101] });
      if (response.statusCode === 101) return response.socket;
      response.destroy();
      throw new Fault('ENGINE_REFUSED', `${describeEngine(host)} or its proxy does not pass input to a command`);
    },
    close() {
      unsubscribe?.();
      closeSockets();
    },
  };
}

/** Converts the reason of an aborted signal to a Fault. */
export function toAbortFault(signal: AbortSignal): Fault {
  const reason: unknown = signal.reason;
  if (reason instanceof Fault) return reason;
  const code = reason instanceof Error && reason.name === 'TimeoutError' ? 'ENGINE_TIMEOUT' : 'CANCELLED';
  return new Fault(code, code === 'CANCELLED' ? 'cancelled' : 'the Docker operation timed out', { cause: reason });
}

function encodeBody(body: unknown): { readonly payload: Buffer | undefined; readonly type: string | null } {
  if (body === undefined) return { payload: undefined, type: null };
  if (Buffer.isBuffer(body)) return { payload: body, type: 'application/x-tar' };
  return { payload: Buffer.from(JSON.stringify(body)), type: 'application/json' };
}

function formatQuery(request: ApiRequest): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(request.query ?? {})) {
    if (value !== undefined) query.set(name, String(value));
  }
  const text = query.toString();
  return text === '' ? '' : `?${text}`;
}

async function readAll(response: http.IncomingMessage, maxBytes: number, path: string): Promise<Buffer> {
  const body = await readAtMost(response, maxBytes);
  if (body === null)
    throw new Fault('ENGINE_REFUSED', `the Docker engine's response to ${path} is larger than ${maxBytes} bytes`);
  // Without a Content-Length, a lost connection ends the stream just as a complete body does.
  if (!response.complete) throw Object.assign(new Error('the response was truncated'), { code: 'ECONNRESET' });
  return body;
}

function parseJson<T>(body: Buffer, path: string): T {
  try {
    return JSON.parse(body.toString('utf8')) as T;
  } catch (cause) {
    throw new Fault('ENGINE_REFUSED', `the Docker engine's response to ${path} is not valid JSON`, { cause });
  }
}

function extractErrorMessage(text: string): string {
  const message = parseJsonMap(text)?.['message'];
  return (typeof message === 'string' ? message : text).trim();
}
