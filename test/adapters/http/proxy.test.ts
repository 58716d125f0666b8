// Which way each HTTP client takes for each setting of the proxy variables. Every server and proxy is on loopback.
import { execFile } from 'node:child_process';
import dns from 'node:dns';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { promisify } from 'node:util';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { S3Objects } from '../../../src/adapters/archive/s3/s3-objects.ts';
import { sendRequest } from '../../../src/adapters/forge/transport.ts';
import { listRefsInProcess } from '../../../src/adapters/git/fetch/in-process-fetch.ts';
import { buildFetchEnvironment, readNetworkEnvironment } from '../../../src/adapters/git/git-command.ts';
import { parseAddress } from '../../../src/adapters/git/source-address.ts';
import { createApiConnection } from '../../../src/adapters/http/api-connection.ts';
import { sendHttpRequest } from '../../../src/adapters/http/http-call.ts';
import { openVaultClient } from '../../../src/adapters/vault/http-client.ts';
import { send } from '../notify/fixture.ts';

type Variables = Record<string, string>;
type Client = (url: string, env: Variables) => Promise<unknown>;

const { signal } = new AbortController();

const PROXY_CLIENTS: Record<string, Client> = {
  forge: (url, env) => sendRequest({ method: 'GET', url: new URL(url), headers: {} }, { env }),
  notifications: (url, env) => send({ kind: 'slack', url }, {}, { env }),
  git: (url, env) =>
    promisify(execFile)('git', ['ls-remote', `${url}/fleet.git`], {
      cwd: tmpdir(),
      env: buildFetchEnvironment('/nonexistent/mirror', parseAddress(url), {}, readNetworkEnvironment(env)),
    }),
  async s3(endpoint, env) {
    const credentials = async () => ({ accessKeyId: 'id', secretAccessKey: 'secret' });
    const objects = new S3Objects({
      config: { endpoint, bucket: 'archives', region: 'r', prefix: '', pathStyle: true, ca: null, credentials, env },
      retry: { tries: 1, deadlineMs: 60_000, pauseMs: 0 },
    });
    await objects.read('key', 100).finally(() => objects.close());
  },
};

const DIRECT_CLIENTS: Record<string, Client> = {
  Vault: (address) =>
    openVaultClient({ address, token: () => 'token', redactor: { add() {} } }).send({
      method: 'GET',
      path: 'secret',
      description: 'a secret',
    }),
  hooks: (url) => sendHttpRequest({ url, method: 'GET', headers: {}, body: null, statuses: null }, signal),
  '--server': (address) =>
    Array.fromAsync(
      createApiConnection({ address, url: new URL(address), token: 'token' }).send(
        { method: 'GET', path: ['stacks'] },
        signal,
      ),
    ),
  'the built-in git client': (url) =>
    listRefsInProcess({
      source: 'fleet',
      mirrorDir: '/nonexistent/mirror',
      url,
      ref: 'refs/heads/main',
      known: { ref: 'refs/heads/main', oid: null },
      credentials: {},
      maxBytes: 1000,
      signal,
    }),
};

// Git resolves the subdomains of localhost itself. Node.js would ask the system.
beforeEach(() => {
  const { lookup } = dns;
  vi.spyOn(dns, 'lookup').mockImplementation(((host: string, options: dns.LookupOptions, done: () => void) =>
    lookup(host === '::1' ? host : '127.0.0.1', options, done)) as typeof lookup);
});

afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

/** Refuses every request, because only the connection matters. */
async function listen(host: string, onConnection: () => void): Promise<number> {
  const server = createServer((socket) => {
    onConnection();
    socket.on('error', () => {});
    socket.once('data', () => socket.end('HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n'));
  });
  await once(server.listen(0, host), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** In a value, PROXY stands for the proxy's host and port, OTHER for a second proxy, and PORT for the server's port. */
async function findRoute(client: Client, origin: string, variables: Variables): Promise<string> {
  const reached = new Set<string>();
  const port = await listen(origin.includes('[') ? '::1' : '127.0.0.1', () => reached.add('direct'));
  const values: Variables = {
    PORT: String(port),
    PROXY: `127.0.0.1:${await listen('127.0.0.1', () => reached.add('proxy'))}`,
    OTHER: `127.0.0.1:${await listen('127.0.0.1', () => reached.add('other'))}`,
  };
  const env = Object.fromEntries(
    Object.entries(variables).map(([name, value]) => [name, value.replace(/PORT|PROXY|OTHER/, (key) => values[key]!)]),
  );
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  await client(`${origin}:${port}`, env).catch(() => {});
  return [...reached].join('+') || 'refused';
}

/** `routes` is one route for all clients, or one each for the forge, notifications, git and S3. */
async function expectRoutes(origin: string, variables: Variables, routes: string): Promise<void> {
  const found = [];
  for (const client of Object.values(PROXY_CLIENTS)) found.push(await findRoute(client, origin, variables));
  expect(new Set(found).size === 1 ? found[0] : found.join(' ')).toBe(routes);
}

it.each<[string, Variables, string]>([
  ['http', {}, 'direct'],
  ['http', { http_proxy: 'http://PROXY' }, 'proxy'],
  ['http', { http_proxy: 'PROXY' }, 'proxy'],
  ['http', { http_proxy: 'http://me:p%40ss@PROXY/' }, 'proxy'],
  ['http', { http_proxy: 'HTTP://PROXY' }, 'proxy'],
  ['http', { http_proxy: 'http://PROXY', HTTP_PROXY: 'OTHER', all_proxy: 'OTHER' }, 'proxy'],
  ['http', { HTTP_PROXY: 'PROXY' }, 'direct direct direct proxy'],
  ['http', { HTTP_PROXY: 'PROXY', all_proxy: 'OTHER' }, 'other other other proxy'],
  ['http', { https_proxy: 'PROXY', HTTPS_PROXY: 'PROXY' }, 'direct'],
  ['http', { all_proxy: 'PROXY', ALL_PROXY: 'OTHER' }, 'proxy proxy proxy direct'],
  ['http', { http_proxy: 'socks5://PROXY' }, 'refused refused proxy refused'],
  ['http', { http_proxy: 'socks5://PROXY', no_proxy: '127.0.0.1' }, 'direct'],
  ['http', { http_proxy: 'socks5://PROXY', no_proxy: '127.0.0.0/8' }, 'direct'],
  ['http', { http_proxy: 'PROXY', NO_PROXY: '127.0.0.1' }, 'direct'],
  ['http', { http_proxy: 'PROXY', no_proxy: 'localhost', NO_PROXY: '127.0.0.1' }, 'proxy'],
  ['http', { http_proxy: 'PROXY', no_proxy: '', NO_PROXY: '127.0.0.1' }, 'direct'],
  ['https', { https_proxy: 'PROXY', HTTPS_PROXY: 'OTHER' }, 'proxy'],
  ['https', { HTTPS_PROXY: 'PROXY', all_proxy: 'OTHER' }, 'proxy'],
  ['https', { http_proxy: 'PROXY', HTTP_PROXY: 'PROXY' }, 'direct'],
  ['https', { ALL_PROXY: 'PROXY' }, 'proxy proxy proxy direct'],
  ['https', { all_proxy: 'socks5://PROXY' }, 'refused refused proxy direct'],
  ['https', { https_proxy: 'PROXY', no_proxy: '127.0.0.0/8' }, 'direct'],
])('an %s URL with %j: %s', (scheme, variables, routes) => expectRoutes(`${scheme}://127.0.0.1`, variables, routes));

it.each([
  ['a.corp.localhost', '*', 'direct'],
  ['a.corp.localhost', 'b.localhost,*', 'direct'],
  ['a.corp.localhost', 'a.corp.localhost', 'direct'],
  ['a.corp.localhost', 'A.Corp.LOCALHOST', 'direct'],
  ['a.corp.localhost', 'a.corp.localhost.', 'direct'],
  ['a.corp.localhost', 'corp.localhost', 'direct'],
  ['a.corp.localhost', '.corp.localhost', 'direct'],
  ['a.corp.localhost', '.a.corp.localhost', 'direct'],
  ['a.corp.localhost', '*.corp.localhost', 'direct'],
  ['a.corp.localhost', 'orp.localhost', 'proxy'],
  ['a.corp.localhost', 'a.corp.localhost:PORT', 'direct'],
  ['a.corp.localhost', '.corp.localhost:PORT', 'direct'],
  ['a.corp.localhost', 'a.corp.localhost:1', 'proxy'],
  ['a.corp.localhost', ' b.localhost , a.corp.localhost ', 'direct'],
  ['a.corp.localhost', 'b.localhost a.corp.localhost', 'direct'],
  ['a.corp.localhost', ',,', 'proxy'],
  ['a.corp.localhost', '127.0.0.0/8', 'proxy'],
  ['127.0.0.1', '127.0.0.1:PORT', 'direct'],
  ['127.0.0.1', '127.0.0.0/8', 'direct'],
  ['127.0.0.1', '127.0.1.0/24,127.0.0.0/99,::/0', 'proxy'],
  ['127.0.0.1', '127.0.0.0-127.0.0.9', 'direct'],
  ['127.0.0.1', '127.0.0.0 - 127.0.0.9', 'direct'],
  ['127.0.0.1', '127.0.0.2-127.0.0.9,127.0.0.9-127.0.0.0', 'proxy'],
  ['127.0.0.1', '0.1', 'proxy'],
  ['127.0.0.1', '.0.1', 'direct'],
  ['[::1]', '::1', 'direct'],
  ['[::1]', '[::1]', 'direct'],
  ['[::1]', '[::1]:PORT', 'direct'],
  ['[::1]', '::1:PORT', 'direct'],
  ['[::1]', '::/64', 'direct'],
  ['[::1]', '::2,127.0.0.0/8', 'proxy'],
])('%s with no_proxy=%j: %s', (host, exceptions, routes) =>
  expectRoutes(`http://${host}`, { http_proxy: 'PROXY', no_proxy: exceptions }, routes),
);

it.each(Object.entries(DIRECT_CLIENTS))('%s: uses no proxy', async (_name, client) => {
  const names = ['http_proxy', 'https_proxy', 'all_proxy'].flatMap((name) => [name, name.toUpperCase()]);
  const variables = { ...Object.fromEntries(names.map((name) => [name, 'http://PROXY'])), no_proxy: '', NO_PROXY: '' };
  for (const scheme of ['http', 'https'])
    expect(await findRoute(client, `${scheme}://127.0.0.1`, variables)).toBe('direct');
});

it('accepts a proxy password with a percent sign that starts no escape', () => {
  const env = { HTTPS_PROXY: 'http://user:50%zz-off-today@127.0.0.1:1' };
  expect(readNetworkEnvironment(env)).toEqual(env);
});
