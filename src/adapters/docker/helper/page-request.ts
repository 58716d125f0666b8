// Asks a port for a page, over a relayed connection. The response is outside input, so its size and time are limited.

import { type IncomingMessage, request } from 'node:http';
import { isIP } from 'node:net';
import { type Duplex, duplexPair, type Readable } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { createBrotliDecompress, createUnzip } from 'node:zlib';
import type { PageRequest, PageResponse } from '../../../ports/port-relay.ts';

const PROBE_TIMEOUT_MS = 2_500;
const BODY_TIMEOUT_MS = 1_000;
const MAX_BYTES = 64 * 1024;

/** Carries the connection to the port, and resolves when the port's side has ended. */
export type Connect = (connection: Duplex, onConnected: () => void) => Promise<unknown>;

/** Throws the error of `connect`, or the signal's reason. */
export async function requestPage(connect: Connect, page: PageRequest, signal: AbortSignal): Promise<PageResponse> {
  // A slow page looks like a port that waits for another protocol. So an unknown port first gets a request that a web
  // server answers without its application. It must come first, because a server with one thread is deaf while it renders.
  const probe = page.isHttp
    ? null
    : await exchange(connect, { ...page, timeoutMs: PROBE_TIMEOUT_MS }, 'OPTIONS', signal);
  return probe === 'silent' ? probe : exchange(connect, page, 'GET', signal);
}

async function exchange(
  connect: Connect,
  { url, isTls, timeoutMs, cookie }: PageRequest,
  method: 'GET' | 'OPTIONS',
  signal: AbortSignal,
): Promise<PageResponse> {
  signal.throwIfAborted();
  const result = Promise.withResolvers<PageResponse>();
  const [near, far] = duplexPair();
  const servername = isIP(url.hostname) || url.hostname.startsWith('[') ? '' : url.hostname;
  // The certificate is for the public name, or self-signed, and the request carries no secret.
  const socket = isTls ? connectTls({ socket: near, servername, rejectUnauthorized: false }) : near;
  for (const stream of [near, far, socket]) stream.on('error', () => {});
  const onAbort = (): void => result.reject(signal.reason);
  signal.addEventListener('abort', onAbort);
  // The limit starts again with the connection, so that a slow engine does not use it up.
  let timer = setTimeout(() => result.resolve('silent'), timeoutMs + 30_000);
  const setLimit = (ms: number, response: () => PageResponse): void => {
    clearTimeout(timer);
    if (!far.destroyed) timer = setTimeout(() => result.resolve(response()), ms);
  };
  let hasResponse = false;
  const onResponse = (message: IncomingMessage): void => {
    hasResponse = true;
    const { statusCode: status = 0, headers } = message;
    let html = '';
    const body = decompress(message);
    const toResponse = (): PageResponse => ({
      status,
      location: headers.location ?? null,
      html,
      ...(html === '' && body.readableEnded && { isEmpty: true }),
      ...(headers['set-cookie'] && { cookies: headers['set-cookie'] }),
    });
    message.on('error', () => {});
    body.on('error', () => {}).once('close', () => result.resolve(toResponse()));
    if (status === 200 || status === 403) setLimit(BODY_TIMEOUT_MS, toResponse);
    else result.resolve(toResponse());
    body.setEncoding('latin1').on('data', (text: string) => {
      html = (html + text).slice(0, MAX_BYTES);
      if (html.length === MAX_BYTES) body.destroy();
    });
  };
  try {
    request({
      method,
      path: method === 'GET' ? url.pathname + url.search : '*',
      headers: {
        Host: url.host,
        'User-Agent': 'Windlass',
        Accept: 'text/html,*/*',
        'Accept-Language': 'en',
        'X-Forwarded-Proto': url.protocol.slice(0, -1),
        'Accept-Encoding': 'identity',
        ...(cookie && { Cookie: cookie }),
        Connection: 'close',
        // Some servers hand `OPTIONS *` to the application, but their parser rejects this header.
        ...(method === 'OPTIONS' && { 'Content-Length': 'none' }),
      },
      createConnection: () => socket,
      maxHeaderSize: MAX_BYTES,
      // Browsers accept such responses too, and the connection serves no second request.
      insecureHTTPParser: true,
    })
      .on('response', onResponse)
      .on('error', () => {})
      .once('close', () => hasResponse || result.resolve('other'))
      .end();
    const onConnected = (): void => {
      if (!hasResponse) setLimit(timeoutMs, () => 'silent');
    };
    connect(far, onConnected).then(() => far.end().resume(), result.reject);
    return await result.promise;
  } finally {
    signal.removeEventListener('abort', onAbort);
    for (const stream of [socket, near, far]) stream.destroy();
    clearTimeout(timer);
  }
}

/** Some servers have their pages only in compressed form, whatever the request accepts. */
function decompress(message: IncomingMessage): Readable {
  const encoding = message.headers['content-encoding'];
  if (encoding === 'br') return message.pipe(createBrotliDecompress());
  return encoding === 'gzip' || encoding === 'deflate' ? message.pipe(createUnzip()) : message;
}
