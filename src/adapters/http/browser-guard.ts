// Stands between a client and a port of an opened backup. It proxies HTTP, so that the answers can be kept from leading
// to the live site, and passes every other protocol on unchanged.
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type ServerResponse } from 'node:http';
import { type Duplex, duplexPair, pipeline } from 'node:stream';
import { type OpenedSite, renderLeavingPage } from '../../core/opened-backup/opened-site.ts';

const REQUEST_LINE = /^[A-Z]+ \/\S* HTTP\/1\.[01]\r\n/;
const WEBSOCKET = /^upgrade: *websocket/im;
const TLS_HANDSHAKE = '\u0016\u0003';
const MAX_HEADER_BYTES = 64 * 1024;
const MAX_TAG_LENGTH = 64 * 1024;
/** Scripts are not rewritten, so the browser is told to refuse their requests and forms to any other site. */
const POLICY = "connect-src 'self' data: blob:; form-action 'self'";
const HOP_HEADERS = ['connection', 'keep-alive', 'upgrade', 'expect'];

/**
 * Returns the stream to connect to the port in place of `client`. Whichever side speaks first decides the protocol,
 * because a database may greet its client, and a browser may connect long before it asks.
 */
export function guardBrowser(client: Duplex, site: OpenedSite): Duplex {
  const [server, outer] = duplexPair();
  for (const stream of [server, outer]) stream.on('error', () => {});
  const close = (): void => {
    for (const stream of [server, outer]) stream.destroy();
  };
  if (client.destroyed) close();
  client.once('close', close);
  outer.once('close', () => outer.writableEnded || client.destroy());
  const decide = (): void => {
    for (const stream of [client, server]) stream.off('readable', decide).off('end', decide);
    const first: Buffer | null = client.read();
    if (first !== null) client.unshift(first);
    const start = first?.toString('latin1') ?? '';
    if (start.startsWith(TLS_HANDSHAKE)) site.noteEncryption();
    // A stream can flow only in the tick after its last `readable` listener was removed.
    process.nextTick(() => {
      if (REQUEST_LINE.test(start) && !WEBSOCKET.test(start)) serveRequest(client, server, site);
      else client.pipe(server).pipe(client);
    });
  };
  for (const stream of [client, server]) stream.on('readable', decide).on('end', decide);
  return outer;
}

/** Serves one request and then closes, because the connection to the port cannot be opened again from here. */
function serveRequest(client: Duplex, server: Duplex, site: OpenedSite): void {
  const proxy = createServer({ maxHeaderSize: MAX_HEADER_BYTES, requireHostHeader: false });
  // Without this, a client that closes its side after the request would get no answer.
  Object.assign(proxy, { httpAllowHalfOpen: true });
  proxy.once('request', (asked, reply) => {
    const guarded = (work: () => void): void => {
      try {
        work();
      } catch {
        // An address or header that is not valid HTTP ends only this connection.
        client.destroy();
      }
    };
    guarded(() => {
      const from = new URL(`http://${asked.headers.host ?? 'localhost'}${asked.url}`);
      const exchange = { site, from, reply, wantsPage: asked.headers.accept?.includes('text/html') ?? false };
      const forwarded = request({
        method: asked.method,
        path: asked.url,
        headers: buildRequestHeaders(asked.headers, exchange),
        createConnection: () => server,
        maxHeaderSize: MAX_HEADER_BYTES,
        // Browsers accept such responses too, and the connection serves no second request.
        insecureHTTPParser: true,
      });
      forwarded.on('response', (answer) => guarded(() => sendAnswer(answer, exchange)));
      forwarded.on('error', () => reply.headersSent || client.destroy());
      asked.pipe(forwarded);
    });
  });
  proxy.emit('connection', client);
}

interface Exchange {
  readonly site: OpenedSite;
  readonly from: URL;
  readonly reply: ServerResponse;
  /** Whether a browser will show the answer. Any other client gets the body as it was archived. */
  readonly wantsPage: boolean;
}

function copyHeaders(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  const kept = Object.entries(headers).filter(([name]) => !HOP_HEADERS.includes(name));
  return { ...Object.fromEntries(kept), connection: 'close' };
}

function buildRequestHeaders(given: IncomingHttpHeaders, { site, from, wantsPage }: Exchange): IncomingHttpHeaders {
  const headers = copyHeaders(given);
  if (wantsPage) headers['accept-encoding'] = 'identity';
  const { requiredOrigin } = site;
  if (requiredOrigin === null) return headers;
  headers.host = requiredOrigin.host;
  headers['x-forwarded-proto'] = requiredOrigin.protocol.slice(0, -1);
  if (headers.origin === from.origin) headers.origin = requiredOrigin.origin;
  if (headers.referer && URL.parse(headers.referer)?.origin === from.origin)
    headers.referer = requiredOrigin.origin + headers.referer.slice(from.origin.length);
  return headers;
}

function sendAnswer(answer: IncomingMessage, exchange: Exchange): void {
  const { site, from, reply, wantsPage } = exchange;
  const { statusCode: status = 502 } = answer;
  const headers = copyHeaders(answer.headers);
  delete headers['transfer-encoding'];
  // The browser would refuse a cookie for the public name, and nobody could sign in.
  headers['set-cookie'] = (headers['set-cookie'] ?? []).map((cookie) => cookie.replace(/;\s*domain=[^;]*/gi, ''));
  const to = status >= 300 && status < 400 && headers.location ? URL.parse(headers.location, from.href) : null;
  if (to && /^https?:$/.test(to.protocol) && to.origin !== from.origin) {
    answer.resume();
    sendRedirect(exchange, status, to, headers['set-cookie']);
    return;
  }
  const isPage = wantsPage && /html/i.test(headers['content-type'] ?? '');
  const isRewritten =
    isPage && !headers['content-encoding'] && !/^attachment/i.test(headers['content-disposition'] ?? '');
  if (isPage) headers['content-security-policy'] = [headers['content-security-policy'] ?? [], POLICY].flat();
  if (isRewritten) delete headers['content-length'];
  reply.writeHead(status, headers);
  pipeline(isRewritten ? rewritePage(answer, (html) => site.rewriteLinks(html, from)) : answer, reply, () => {});
}

/** The answer is never cached, because the same local port may lead to another application tomorrow. */
function sendRedirect({ site, from, reply }: Exchange, status: number, to: URL, cookies: string[]): void {
  const headers = { connection: 'close', 'cache-control': 'no-store', 'set-cookie': cookies };
  const location = site.followRedirect(reply.req.method, from, status, to);
  if (location !== null) reply.writeHead(status, { ...headers, location }).end();
  else reply.writeHead(409, { ...headers, 'content-type': 'text/html' }).end(renderLeavingPage(to));
}

/** Holds back a tag that a chunk has cut in two. Latin-1 keeps every byte, whatever the page's encoding. */
async function* rewritePage(body: AsyncIterable<Buffer>, rewrite: (html: string) => string): AsyncGenerator<Buffer> {
  let rest = '';
  for await (const chunk of body) {
    const text = rest + chunk.toString('latin1');
    const tagStart = text.lastIndexOf('<');
    const isCut = tagStart > text.lastIndexOf('>') && text.length - tagStart < MAX_TAG_LENGTH;
    rest = isCut ? text.slice(tagStart) : '';
    yield Buffer.from(rewrite(isCut ? text.slice(0, tagStart) : text), 'latin1');
  }
  yield Buffer.from(rest, 'latin1');
}
