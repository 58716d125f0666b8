// Tests what a browser and other clients get from an opened backup, with real sockets on loopback.
import { once } from 'node:events';
import { createServer as createWebServer, type RequestListener } from 'node:http';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { guardBrowser } from '../../../src/adapters/http/browser-guard.ts';
import { OpenedSite } from '../../../src/core/opened-backup/opened-site.ts';

const NAME = 'wiki.example.test';

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

async function open(application: Server, name: string | null = null) {
  const warnings: string[] = [];
  const site = new OpenedSite('web', name, (line) => void warnings.push(line));
  const inner = await listen(application);
  const port = await listen(
    createServer({ allowHalfOpen: true }, (client) => {
      const guarded = guardBrowser(
        client.on('error', () => {}),
        site,
      );
      const upstream = connect({ port: inner, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => {});
      guarded
        .pipe(upstream)
        .pipe(guarded)
        .once('close', () => upstream.destroy());
    }),
  );
  const ask = (path: string, init: RequestInit = {}) =>
    fetch(`http://127.0.0.1:${port}${path}`, { redirect: 'manual', headers: { accept: 'text/html' }, ...init });
  return { port, ask, warnings };
}

const openWeb = (listener: RequestListener, name?: string) => open(createWebServer(listener), name);

it.each([
  [301, `https://${NAME}/wiki/Main?a=1#top`, undefined, '/wiki/Main?a=1#top'],
  [302, `//${NAME}/login`, NAME, '/login'],
  [302, 'http://127.0.0.1:1/login', undefined, '/login'],
  [301, `https://${NAME}//${NAME}/`, NAME, `/${NAME}/`],
  [302, 'login', undefined, 'login'],
])('keeps a %i to %s in the copy', async (status, location, name, expected) => {
  const { ask } = await openWeb((_request, response) => response.writeHead(status, { location }).end(), name);
  expect((await ask('/')).headers.get('location')).toBe(expected);
});

it('gives its name to an application that redirects without it, and lets a user sign in', async () => {
  const { ask, port, warnings } = await openWeb(({ headers, url }, response) => {
    if (headers.host !== NAME || headers['x-forwarded-proto'] !== 'https')
      response.writeHead(301, { location: `https://${NAME}${url}` }).end();
    else response.writeHead(200, { 'set-cookie': `id=1; Domain=${NAME}; Path=/` }).end(headers.origin);
  });
  expect((await ask('/login')).headers.get('location')).toBe('/login');
  const signedIn = await ask('/login', { method: 'POST', headers: { origin: `http://127.0.0.1:${port}` } });
  expect(await signedIn.text()).toBe(`https://${NAME}`);
  expect(signedIn.headers.get('set-cookie')).toBe('id=1; Path=/');
  expect(warnings).toEqual([expect.stringContaining(NAME)]);
});

it('asks before it leaves for an unknown host, and warns once', async () => {
  const location = 'https://sso.example.test/auth';
  const { ask, warnings } = await openWeb((_request, response) => response.writeHead(302, { location }).end());
  expect((await ask('/')).headers.has('location')).toBe(false);
  expect(await (await ask('/')).text()).toContain(`href="${location}"`);
  expect(warnings).toHaveLength(1);
});

it("rewrites a page's links for a browser, and leaves its text and other clients alone", async () => {
  const kept = `crème https://${NAME}/a <input value="https://${NAME}/b"><a href="https://${NAME}.other.test/">`;
  const parts = [`<link rel="canonical" href="https://${NAME}"><form action='ht`, `tps://${NAME}/edit'>${kept}`];
  const { ask } = await openWeb((_request, response) => {
    response.writeHead(200, { 'content-type': 'text/html' }).write(parts[0], () => response.end(parts[1]));
  });
  const page = await ask('/');
  expect(await page.text()).toBe(`<link rel="canonical" href="/"><form action='/edit'>${kept}`);
  expect(page.headers.get('content-security-policy')).toContain("form-action 'self'");
  expect(await (await ask('/', { headers: {} })).text()).toBe(parts.join(''));
});

it('carries large bodies both ways, and answers a client that has closed its side', async () => {
  const { ask, port } = await openWeb(async (request, response) => response.end((await text(request)) || 'empty'));
  const body = Array.from({ length: 500_000 }, (_, index) => index).join();
  expect((await (await ask('/', { method: 'PUT', body })).text()) === body).toBe(true);
  expect(await text(connect(port, '127.0.0.1').end('GET / HTTP/1.0\r\n\r\n'))).toMatch(/empty$/);
});

it.each([
  ['PING\r\n', 0],
  ['', 0],
  ['GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n', 0],
  ['\u0016\u0003\u0001', 1],
])('passes %j on unchanged, with %i warnings', async (sent, count) => {
  const { port, warnings } = await open(createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket)));
  expect(await text(connect(port, '127.0.0.1').end(sent))).toBe(sent);
  expect(warnings).toHaveLength(count);
});

it.each(['hello', ''])('lets a server send %j and close before the client speaks', async (greeting) => {
  const { port } = await open(createServer((socket) => socket.end(greeting)));
  expect(await text(connect(port, '127.0.0.1'))).toBe(greeting);
});
