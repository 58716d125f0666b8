// Tests the server's own checks: health routes, tokens, origins, limits, streams and the dashboard's files.
import { once } from 'node:events';
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { EventStream } from '../../src/server/context.ts';
import { RateLimiter } from '../../src/server/rate-limiter.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import {
  OPERATOR_TOKEN,
  READ_ONLY_TOKEN,
  startTestServer,
  type TestServer,
  type TestServerOptions,
} from './test-server.ts';

const WAIT = { timeout: 20_000 };
const AUTHORIZATION = `Authorization: Bearer ${OPERATOR_TOKEN}\r\n`;

let sim: SimEnvironment;
let server: TestServer;
let streams: EventStream[];
let sockets: Socket[];

async function start(options: TestServerOptions = {}): Promise<void> {
  server = await startTestServer(sim, {
    ...options,
    mount(router, context) {
      router.get('/api/test/caller', (request) => request.json(request.get('caller')));
      router.post('/api/test/echo', async (request) => request.text(await request.req.text()));
      router.get('/api/test/bug', () => {
        throw new Error(`broken with ${OPERATOR_TOKEN}`);
      });
      router.get('/api/test/stream', (request) =>
        context.openStream(request, async (stream) => {
          streams.push(stream);
          await once(stream.signal, 'abort');
        }),
      );
    },
  });
}

type Init = Parameters<TestServer['fetch']>[1];
const getStatus = async (path: string, init?: Init): Promise<number> => {
  const response = await server.fetch(path, init);
  await response.arrayBuffer();
  return response.status;
};
const tryToken = (token: string | null) => getStatus('/api/test/caller', { token });
const post = (init: Init) => getStatus('/api/test/echo', { method: 'POST', ...init });

async function send(text: string): Promise<Socket> {
  const socket = connect(Number(new URL(server.url).port), '127.0.0.1').on('error', () => {});
  sockets.push(socket);
  await once(socket, 'connect');
  socket.write(text);
  return socket;
}
const sendForStatus = async (text: string) => Number(String(await once(await send(text), 'data')).split(' ')[1]);

beforeEach(() => {
  sim = new SimEnvironment();
  streams = [];
  sockets = [];
});
afterEach(async () => {
  for (const socket of sockets) socket.destroy();
  await server.close();
  sim.dispose();
});

describe('health routes', () => {
  it('answer without a token during the first fetch, and become ready after it', async () => {
    sim.source.push({ 'README.md': '' });
    const [fetching, fetched] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const fetchTip = sim.source.fetch.bind(sim.source);
    vi.spyOn(sim.source, 'fetch').mockImplementation(() => {
      fetching.resolve();
      return fetched.promise.then(() => fetchTip());
    });
    await start();
    const probe = () => Promise.all(['/healthz', '/readyz'].map((path) => getStatus(path, { token: null })));
    const starting = server.startController();
    await fetching.promise;
    expect(await probe()).toEqual([200, 503]);
    fetched.resolve();
    await starting;
    expect(await probe()).toEqual([200, 200]);
    expect(await sendForStatus('GET /healthz HTTP/1.0\r\n\r\n')).toBe(200);
  });
});

describe('tokens', () => {
  it('are required for data, and only an operator may act', async () => {
    await start();
    for (const path of ['/metrics', '/api', '/api/v1/stacks', '/%61pi/v1/stacks', '/api/unknown'])
      for (const token of [null, OPERATOR_TOKEN.slice(1)]) expect(await getStatus(path, { token }), path).toBe(401);
    expect(await getStatus(`/metrics?access_token=${OPERATOR_TOKEN}`, { token: null })).toBe(401);
    const caller = await server.fetch('/api/test/caller', { token: READ_ONLY_TOKEN });
    expect(await caller.json()).toEqual({ name: 'read-only', role: 'read-only' });
    expect([await post({ token: READ_ONLY_TOKEN }), await post({})]).toEqual([403, 200]);
  });

  it('refuse everything with a hint if none is configured', async () => {
    await start({ settings: { tokens: [] } });
    const response = await server.fetch('/metrics');
    expect([response.status, response.headers.get('WWW-Authenticate')]).toEqual([401, 'Bearer realm="windlass"']);
    expect(await response.json()).toMatchObject({ error: { help: expect.stringContaining('api.tokenFile') } });
  });

  it('rotate and are revoked without a restart', async () => {
    await start({ limits: { heartbeatMs: 10 } });
    const file = join(sim.dir, 'operator');
    const next = 'the-next-token-0123456789';
    writeFileSync(file, `${OPERATOR_TOKEN}\r\n${next}\n`);
    expect([await tryToken(OPERATOR_TOKEN), await tryToken(next)]).toEqual([200, 200]);
    expect(sim.deps.redact(next)).toBe('[redacted]');
    const stream = await server.fetch('/api/test/stream');
    writeFileSync(file, next);
    await stream.text();
    expect([await tryToken(OPERATOR_TOKEN), await tryToken(next)]).toEqual([401, 200]);
    rmSync(file);
    expect(await tryToken(next)).toBe(401);
  });

  it.each(['', 'short', 'two words in a line'])('refuse the value "%s" and log that once', async (value) => {
    await start();
    writeFileSync(join(sim.dir, 'operator'), `${value}\n`);
    expect([await tryToken(value), await tryToken(OPERATOR_TOKEN)]).toEqual([401, 401]);
    expect(server.log.filter(({ level }) => level === 'error')).toHaveLength(1);
  });

  it('give a value that is in both files the lesser role', async () => {
    await start();
    writeFileSync(join(sim.dir, 'read-only'), OPERATOR_TOKEN);
    expect(await post({})).toBe(403);
  });

  it('stay out of the response and the log of a bug', async () => {
    await start();
    const response = await server.fetch('/api/test/bug');
    expect([response.status, await response.text()]).toEqual([500, expect.not.stringContaining('broken')]);
    expect(server.log.at(-1)?.message).toContain('broken with [redacted]');
  });
});

it('accepts actions only from its own origin', async () => {
  await start({ settings: { publicUrl: 'https://ops.example.org/windlass/' } });
  const cases: [Record<string, string>, number][] = [
    [{ Origin: server.url }, 200],
    [{ Origin: 'https://ops.example.org' }, 200],
    [{ Origin: 'https://proxy.example.org', 'Sec-Fetch-Site': 'same-origin' }, 200],
    [{ Origin: 'https://other.example.org' }, 403],
    [{ Origin: 'null' }, 403],
    [{ 'Sec-Fetch-Site': 'same-site' }, 403],
  ];
  for (const [headers, status] of cases) expect(await post({ headers }), JSON.stringify(headers)).toBe(status);
});

describe('limits', () => {
  it('refuse a large body before it has arrived, and large headers', async () => {
    await start({ limits: { bodyBytes: 8 } });
    const head = `POST /api/test/echo HTTP/1.1\r\nHost: x\r\n${AUTHORIZATION}`;
    expect(await (await server.fetch('/api/test/echo', { method: 'POST', body: '12345678' })).text()).toBe('12345678');
    expect(await sendForStatus(`${head}Content-Length: 9\r\n\r\n`)).toBe(413);
    expect(await sendForStatus(`${head}Transfer-Encoding: chunked\r\n\r\n9\r\n123456789\r\n`)).toBe(413);
    expect(await sendForStatus(`${head}X-Large: ${'x'.repeat(17_000)}\r\n\r\n`)).toBe(431);
  });

  it('end a request that does not arrive in time', async () => {
    await start({ limits: { headersMs: 100, requestMs: 200 } });
    expect(await sendForStatus('GET /healthz HTTP/1.1\r\n')).toBe(408);
    const head = `POST /api/test/echo HTTP/1.1\r\nHost: x\r\n${AUTHORIZATION}`;
    expect(await sendForStatus(`${head}Content-Length: 5\r\n\r\n`)).toBe(408);
    expect(server.log.filter(({ level }) => level === 'error')).toEqual([]);
  });

  it('count failures and each token separately', async () => {
    const rate = { perSecond: 0.001, burst: 2 };
    await start({ limits: { failureRate: rate, tokenRate: rate } });
    const statuses: number[] = [];
    for (const token of [null, null, null, OPERATOR_TOKEN, OPERATOR_TOKEN, OPERATOR_TOKEN, READ_ONLY_TOKEN])
      statuses.push(await tryToken(token));
    expect(statuses).toEqual([401, 401, 429, 200, 200, 429, 200]);
    for (const token of [null, OPERATOR_TOKEN])
      expect(Number((await server.fetch('/metrics', { token })).headers.get('Retry-After'))).toBeGreaterThan(0);
    expect(await getStatus('/healthz', { token: null })).toBe(200);

    const limiter = new RateLimiter({ perSecond: 1, burst: 1 });
    limiter.take('key', 0);
    expect(() => limiter.take('key', 500)).toThrow(expect.objectContaining({ code: 'RATE_LIMITED' }));
    expect(() => limiter.take('key', 1_000)).not.toThrow();
  });

  it('close idle connections first, and keep streams', async () => {
    await start({ limits: { connections: 3 } });
    await server.fetch('/api/test/stream');
    const closed = once((await send('')).resume(), 'close');
    await send('');
    expect(await sendForStatus('GET /healthz HTTP/1.0\r\n\r\n')).toBe(200);
    await closed;
    expect(streams[0]?.signal.aborted).toBe(false);
  });

  it.each([{ streams: 1 }, { requests: 1 }])('refuse a second stream with %j until the first ends', async (limits) => {
    await start({ limits });
    const first = await server.fetch('/api/test/stream');
    const second = await server.fetch('/api/test/stream');
    expect([second.status, second.headers.get('Retry-After')]).toEqual([503, '5']);
    await first.body?.cancel();
    await vi.waitFor(async () => expect((await server.fetch('/api/test/stream')).status).toBe(200), WAIT);
  });
});

describe('a stream', () => {
  it('keeps line breaks inside their field, and ends at shutdown', async () => {
    await start();
    const response = await server.fetch('/api/test/stream');
    streams[0]?.send({ event: 'log', id: '1\nretry: 1', data: 'a\n\nb' });
    const [text] = await Promise.all([response.text(), server.close()]);
    expect(text).toBe(': connected\n\nevent: log\nid: 1 retry: 1\ndata: a\ndata: \ndata: b\n\n');
  });

  it.each([{}, { streamBufferBytes: 2 ** 30, stalledMs: 50 }])(
    'drops a client that does not read: %j',
    async (limits) => {
      await start({ limits });
      await send(`GET /api/test/stream HTTP/1.1\r\nHost: x\r\n${AUTHORIZATION}\r\n`);
      await vi.waitFor(() => expect(streams).toHaveLength(1), WAIT);
      for (let count = 0; count < 32; count++) streams[0]?.send({ data: 'x'.repeat(2 ** 20) });
      await vi.waitFor(() => expect(streams[0]?.signal.aborted).toBe(true), WAIT);
    },
  );
});

it('finishes a running action at shutdown, and waits for neither a read nor an upload that hangs', async () => {
  const finished = Promise.withResolvers<Response>();
  let started = 0;
  server = await startTestServer(sim, {
    mount: (router) =>
      router.all('/api/test/wait', (request) => {
        started++;
        return request.req.method === 'POST' ? finished.promise : new Promise<Response>(() => {});
      }),
  });
  const head = `/api/test/wait HTTP/1.1\r\nHost: x\r\n${AUTHORIZATION}`;
  await send(`POST ${head}Content-Length: 5\r\n\r\n`);
  await send(`GET ${head}\r\n`);
  const action = server.fetch('/api/test/wait', { method: 'POST' });
  await vi.waitFor(() => expect(started).toBe(2), WAIT);
  const closing = server.close();
  finished.resolve(new Response('done'));
  expect(await (await action).text()).toBe('done');
  await closing;
});

describe('the dashboard', () => {
  const SCRIPT = 'console.log(1);\n'.repeat(200);
  const build = (): void => {
    const directory = join(sim.dir, 'dashboard');
    mkdirSync(join(directory, 'assets'), { recursive: true });
    writeFileSync(join(directory, 'index.html'), '__CSP_NONCE__ __CSP_NONCE__');
    writeFileSync(join(directory, 'assets/main-1.js'), SCRIPT);
    symlinkSync(join(sim.dir, 'operator'), join(directory, 'link'));
  };

  it('is served once it is built, with a new nonce each time', async () => {
    await start();
    expect(await getStatus('/')).toBe(503);
    build();
    const response = await server.fetch('/', { token: null });
    const policy = response.headers.get('Content-Security-Policy') ?? '';
    const nonce = /'nonce-([^']+)'/.exec(policy)?.[1] ?? '';
    expect(await response.text()).toBe(`${nonce} ${nonce}`);
    expect(policy.split('; ')).toEqual(expect.arrayContaining(["script-src 'self'", "frame-ancestors 'none'"]));
    expect(policy).not.toContain('unsafe');
    expect(await (await server.fetch('/')).text()).not.toContain(nonce);
  });

  it('has compressed, cacheable assets, and serves no other file', async () => {
    build();
    await start();
    const response = await server.fetch('/assets/main-1.js', { token: null });
    expect(Object.fromEntries(response.headers)).toMatchObject({
      'cache-control': 'public, max-age=31536000, immutable',
      'content-encoding': 'gzip',
      'content-type': expect.stringContaining('javascript'),
      'x-content-type-options': 'nosniff',
    });
    expect(await response.text()).toBe(SCRIPT);
    const plain = await server.fetch('/assets/main-1.js', { headers: { 'Accept-Encoding': 'identity' } });
    expect([plain.headers.get('Content-Encoding'), await plain.text()]).toEqual([null, SCRIPT]);
    const headers = { 'If-None-Match': response.headers.get('ETag') ?? '' };
    expect(await getStatus('/assets/main-1.js', { headers })).toBe(304);
    for (const path of ['/../operator', '/assets/..%2f..%2foperator', '/link', '/assets', '/%00'])
      expect(await sendForStatus(`GET ${path} HTTP/1.0\r\n\r\n`), path).toBe(404);
  });
});
