// Sends requests to a controller's HTTP API over TCP, TLS or a unix socket, within limits on time and size.
import { type IncomingMessage, request as requestHttp } from 'node:http';
import { request as requestHttps } from 'node:https';
import { createParser } from 'eventsource-parser';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { toSafeLine } from '../../core/escape-text.ts';
import { Fault } from '../../core/fault.ts';
import { parseJson } from '../../core/json.ts';
import type { ApiConnection, ApiMessage, ApiRequest } from '../../ports/api-connection.ts';

export interface ApiLimits {
  readonly connectMs: number;
  /** For a whole JSON response, and for the start of a stream. */
  readonly responseMs: number;
  /** For the pause in a stream. The server sends heartbeats more often. */
  readonly silenceMs: number;
  /** For a JSON response, and for each message of a stream. */
  readonly maxBytes: number;
}

const LIMITS: ApiLimits = { connectMs: 10_000, responseMs: 5 * 60_000, silenceMs: 60_000, maxBytes: 64 * 1024 * 1024 };

export interface ApiEndpoint {
  /** The address as the user wrote it, for messages. */
  readonly address: string;
  /** The controller's base URL. A path in it is the prefix under which a reverse proxy serves the API. */
  readonly url: URL;
  readonly socketPath?: string;
  readonly token: string;
  /** Replaces the system's certificate authorities. */
  readonly ca?: string;
}

export function createApiConnection(endpoint: ApiEndpoint, limits: ApiLimits = LIMITS): ApiConnection {
  const unreachable = (why: string): Fault => new Fault('API_UNREACHABLE', `${endpoint.address}: ${why}`);
  return {
    async *send(request, signal) {
      const cancel = new AbortController();
      const ended = AbortSignal.any([signal, cancel.signal]);
      const expire = (ms: number, what: string): NodeJS.Timeout =>
        setTimeout(() => cancel.abort(unreachable(`${what} within ${ms / 1_000} s`)), ms);
      const connecting = expire(limits.connectMs, 'no connection');
      let deadline = expire(limits.responseMs, 'no complete response');
      try {
        const response = await openResponse(endpoint, request, ended, () => clearTimeout(connecting));
        if (response.statusCode === 200 && response.headers['content-type']?.startsWith('text/event-stream')) {
          clearTimeout(deadline);
          deadline = expire(limits.silenceMs, 'no data');
          yield* readEvents(endpoint, response, limits, () => deadline.refresh());
        } else yield await readJson(endpoint, response, limits);
      } catch (error) {
        ended.throwIfAborted();
        if (error instanceof Fault) throw error;
        const { message, code } = error as NodeJS.ErrnoException;
        throw unreachable(
          code === 'ECONNRESET' ? 'the connection was closed' : toSafeLine(message.trim() || `${code}`),
        );
      } finally {
        clearTimeout(connecting);
        clearTimeout(deadline);
        cancel.abort();
      }
    },
  };
}

function formatPath({ url }: ApiEndpoint, { path, query = {} }: ApiRequest): string {
  // The server and proxies resolve dot segments, which would select another route.
  const invalid = path.find((segment) => /^\.{0,2}$/.test(segment));
  if (invalid !== undefined) throw new Fault('USAGE', `"${invalid}" is not a valid name`);
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query))
    for (const item of [value ?? []].flat()) parameters.append(name, String(item));
  const prefix = url.pathname.replace(/\/+$/, '');
  return `${prefix}/api/v1/${path.map(encodeURIComponent).join('/')}${parameters.size > 0 ? `?${parameters}` : ''}`;
}

function openResponse(
  endpoint: ApiEndpoint,
  request: ApiRequest,
  signal: AbortSignal,
  onConnect: () => void,
): Promise<IncomingMessage> {
  const { url, socketPath, token, ca } = endpoint;
  const isTls = url.protocol === 'https:';
  const body = request.body === undefined ? undefined : JSON.stringify(request.body);
  return new Promise((resolve, reject) => {
    (isTls ? requestHttps : requestHttp)(url, {
      method: request.method,
      path: formatPath(endpoint, request),
      headers: {
        authorization: `Bearer ${token}`,
        accept: 'application/json, text/event-stream',
        ...(body === undefined ? {} : { 'content-type': 'application/json' }),
      },
      agent: false,
      signal,
      ...(socketPath === undefined ? {} : { socketPath }),
      ...(ca === undefined ? {} : { ca }),
    })
      .on('socket', (socket) => socket.once(isTls ? 'secureConnect' : 'connect', onConnect))
      .on('response', resolve)
      .on('error', reject)
      .end(body);
  });
}

const badResponse = ({ address }: ApiEndpoint, what: string): Fault =>
  new Fault('API_BAD_RESPONSE', `${address} ${what}`);

const tooLarge = (endpoint: ApiEndpoint, { maxBytes }: ApiLimits): Fault =>
  badResponse(endpoint, `sent more than ${maxBytes} bytes at once`);

async function readJson(endpoint: ApiEndpoint, response: IncomingMessage, limits: ApiLimits): Promise<ApiMessage> {
  const { statusCode: status = 0, headers } = response;
  if (status >= 300 && status < 400)
    throw badResponse(
      endpoint,
      `redirects to ${toSafeLine(headers.location ?? 'another address', 200)}; the token is not sent there`,
    );
  const bytes = await readAtMost(response, limits.maxBytes);
  if (bytes === null) throw tooLarge(endpoint, limits);
  const data = parseJson(bytes.toString());
  if (status < 300 && data !== undefined) return { event: 'result', data };
  if (typeof (data as { error?: { code?: unknown } } | null)?.error?.code === 'string') return { event: 'error', data };
  // A reverse proxy answers like this while the controller is down.
  if ([502, 503, 504].includes(status))
    throw new Fault('API_UNREACHABLE', `${endpoint.address}: the proxy answered with status ${status}`);
  throw badResponse(endpoint, `answered with status ${status}, but not as a Windlass controller does`);
}

async function* readEvents(
  endpoint: ApiEndpoint,
  response: IncomingMessage,
  limits: ApiLimits,
  onData: () => void,
): AsyncIterable<ApiMessage> {
  const messages: ApiMessage[] = [];
  const parser = createParser({
    maxBufferSize: limits.maxBytes,
    onError(error) {
      if (error.type === 'max-buffer-size-exceeded') throw tooLarge(endpoint, limits);
    },
    onEvent({ event = 'message', data: text }) {
      const data = parseJson(text);
      if (data === undefined) throw badResponse(endpoint, 'sent an event that is not JSON');
      messages.push({ event, data });
    },
  });
  for await (const chunk of response.setEncoding('utf8') as AsyncIterable<string>) {
    onData();
    parser.feed(chunk);
    yield* messages.splice(0);
  }
}
