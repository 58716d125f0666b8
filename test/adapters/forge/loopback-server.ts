// An HTTP or HTTPS server on loopback that records its requests and replies with JSON.
import { createServer, type IncomingHttpHeaders, type RequestListener, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

export interface Request {
  readonly method: string;
  readonly url: URL;
  readonly headers: IncomingHttpHeaders;
  readonly body: Record<string, string | undefined>;
}

export interface Reply {
  readonly status?: number;
  readonly headers?: Record<string, string>;
  readonly json?: unknown;
  /** Replaces `json`. */
  readonly text?: string;
}

export interface LoopbackServer {
  readonly url: string;
  readonly server: Server;
  readonly requests: (Request & { status?: number })[];
  stop(): Promise<void>;
}

/** A null reply leaves the request unanswered. */
export async function serve(
  respond: (request: Request) => Reply | null,
  tls?: { key: Buffer; cert: Buffer },
): Promise<LoopbackServer> {
  const requests: LoopbackServer['requests'] = [];
  const listener: RequestListener = async (incoming, response) => {
    const { method = '', headers } = incoming;
    const body = JSON.parse((await text(incoming)) || '{}');
    const request = { method, headers, url: new URL(incoming.url ?? '', url), body };
    const reply = respond(request);
    requests.push({ ...request, ...(reply && { status: reply.status ?? 200 }) });
    if (reply) response.writeHead(reply.status ?? 200, reply.headers).end(reply.text ?? JSON.stringify(reply.json));
  };
  const server = tls ? createTlsServer(tls, listener) : createServer(listener);
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
  const url = `http${tls ? 's' : ''}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const stop = (): Promise<void> =>
    new Promise((done) => {
      server.close(() => done());
      server.closeAllConnections();
    });
  return { url, server, requests, stop };
}
