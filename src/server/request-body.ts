// Reads the body of a request into memory, up to a size limit.
import type { IncomingMessage } from 'node:http';
import type { MiddlewareHandler } from 'hono';
import { readAtMost } from '../core/async/read-at-most.ts';
import type { ServerEnv } from './context.ts';
import { HttpError } from './errors.ts';

/**
 * Buffers a POST body of up to `maxBytes`, which handlers then read as usual. Hono's own body limit works only if its
 * Node.js adapter replaces the global Request.
 */
export function limitBody(maxBytes: number): MiddlewareHandler<ServerEnv> {
  return async (request, next) => {
    const { url, method, headers, signal } = request.req.raw;
    if (Number(headers.get('Content-Length')) > maxBytes) throw refuseLarge(maxBytes);
    if (method === 'POST') {
      const body = await readBody(request.env.incoming, maxBytes);
      request.req.raw = new Request(url, { method, headers, signal, body });
    }
    await next();
  };
}

async function readBody(incoming: IncomingMessage, maxBytes: number): Promise<Buffer<ArrayBuffer>> {
  const body = await readAtMost(incoming.iterator({ destroyOnReturn: false }), maxBytes).catch(() => {
    throw new HttpError('USAGE', 'the request body is incomplete', 'send the request again');
  });
  if (body === null) throw refuseLarge(maxBytes);
  return body;
}

const refuseLarge = (maxBytes: number): HttpError =>
  new HttpError('BODY_TOO_LARGE', `the request body is larger than ${maxBytes} bytes`, 'send a smaller body');
