// Reads the body of a request into memory, up to a size limit.
import type { IncomingMessage } from 'node:http';
import type { MiddlewareHandler } from 'hono';
import type { ServerEnv } from './context.ts';
import { HttpError } from './errors.ts';

/** Handlers then read the body as usual. Hono's own limit works only if the adapter replaces the global Request. */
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
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    for await (const chunk of incoming.iterator({ destroyOnReturn: false })) {
      size += chunk.length;
      if (size > maxBytes) break;
      chunks.push(chunk);
    }
  } catch {
    throw new HttpError('USAGE', 'the request body is incomplete', 'send the request again');
  }
  if (size > maxBytes) throw refuseLarge(maxBytes);
  return Buffer.concat(chunks);
}

const refuseLarge = (maxBytes: number): HttpError =>
  new HttpError('BODY_TOO_LARGE', `the request body is larger than ${maxBytes} bytes`, 'send a smaller body');
