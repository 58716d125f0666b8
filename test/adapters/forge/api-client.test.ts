// The HTTP behaviour that all forges share: rate limits, redirects, limits, TLS, proxies and tokens.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { type ForgeOptions, openForge } from '../../../src/adapters/forge/http-forge.ts';
import { MAX_RESPONSE_BYTES } from '../../../src/adapters/forge/transport.ts';
import { readTokenFile } from '../../../src/adapters/http/credential-files.ts';
import { type Reply, serve } from './loopback-server.ts';

const TOKEN = 'a-token-of-the-forge';
const EMPTY: Reply = { json: [] };
const folder = mkdtempSync(join(tmpdir(), 'wlt-forge-'));
afterAll(() => rmSync(folder, { recursive: true }));

/** The last reply repeats. */
async function start(replies: readonly (Reply | null)[], tls?: { key: Buffer; cert: Buffer }) {
  let index = 0;
  const server = await serve(() => replies[Math.min(index++, replies.length - 1)] ?? null, tls);
  onTestFinished(server.stop);
  return server;
}

async function open(url: string, options: Partial<ForgeOptions> = {}) {
  const time = { nowMs: 0 };
  const forge = await openForge({
    kind: 'github',
    url,
    apiUrl: url,
    repository: 'acme/fleet',
    allowsForks: false,
    env: {},
    clock: { nowMs: () => time.nowMs },
    readToken: async () => TOKEN,
    ...options,
  });
  return { time, list: (signal?: AbortSignal) => forge.listOpenPullRequests('main', signal) };
}

describe('rate limits', () => {
  const date = 'Wed, 01 Jan 2025 00:00:00 GMT';
  const reset = String(Date.parse(date) / 1_000 + 600);
  const secondary: Reply = { status: 403, json: { message: 'You have exceeded a secondary rate limit.' } };
  const limited = (retryAfterMs: number) => ({ code: 'FORGE_RATE_LIMITED', data: { retryAfterMs } });

  it.each<[string, Reply, number]>([
    ['Retry-After in seconds', { status: 403, headers: { 'retry-after': '30' } }, 30_000],
    ['Retry-After as a date', { status: 503, headers: { date, 'retry-after': date.replace(':00:', ':02:') } }, 120_000],
    ["GitHub's", { status: 403, headers: { date, 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': reset } }, 600_000],
    ["GitLab's", { status: 429, headers: { date, 'ratelimit-remaining': '0', 'ratelimit-reset': reset } }, 600_000],
    ['one without a time', secondary, 60_000],
    ['one of a year, for an hour', { status: 429, headers: { 'retry-after': '31536000' } }, 3_600_000],
  ])('sends nothing during %s', async (_name, reply, waitMs) => {
    const server = await start([reply, EMPTY]);
    const { list, time } = await open(server.url);
    await expect(list()).rejects.toMatchObject(limited(waitMs));
    time.nowMs = waitMs - 1;
    await expect(list()).rejects.toMatchObject(limited(1));
    expect(server.requests).toHaveLength(1);
    time.nowMs = waitMs;
    expect(await list()).toEqual([]);
  });

  it('waits longer after each repeat', async () => {
    const { list, time } = await open((await start([secondary])).url);
    for (const waitMs of [60_000, 120_000, 240_000]) {
      await expect(list()).rejects.toMatchObject(limited(waitMs));
      time.nowMs += waitMs;
    }
  });

  it('stops after the last allowed request', async () => {
    const server = await start([
      { json: [], headers: { date, 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': reset } },
    ]);
    const { list } = await open(server.url);
    expect(await list()).toEqual([]);
    await expect(list()).rejects.toMatchObject(limited(600_000));
    expect(server.requests).toHaveLength(1);
  });
});

describe('the token', () => {
  it('follows a redirect within the origin', async () => {
    const server = await start([{ status: 301, headers: { location: '/repositories/77/pulls' } }, EMPTY]);
    expect(await (await open(server.url)).list()).toEqual([]);
    expect(server.requests[1]).toMatchObject({
      url: { pathname: '/repositories/77/pulls' },
      headers: { authorization: `Bearer ${TOKEN}` },
    });
  });

  it('reaches no other origin through a redirect or a link', async () => {
    const other = await start([EMPTY]);
    const server = await start([
      { status: 307, headers: { location: other.url } },
      { json: [], headers: { link: `<${other.url}/pulls?page=2>; rel="next"` } },
      EMPTY,
    ]);
    const { list } = await open(server.url);
    await expect(list()).rejects.toMatchObject({ code: 'FORGE_REFUSED' });
    expect(await list()).toEqual([]);
    expect(server.requests.at(-1)?.url.searchParams.get('page')).toBe('2');
    expect(other.requests).toEqual([]);
  });

  it('is redacted from an error, which also holds no control characters', async () => {
    const { list } = await open((await start([{ status: 401, json: { message: `\u001b[2J bad ${TOKEN}` } }])).url);
    const { message } = await list().then(
      () => new Error('no failure'),
      (error: Error) => error,
    );
    expect(message).toContain('bad [redacted]');
    expect(message).not.toContain('\u001b');
  });

  it('is read from its file for each request', async () => {
    const server = await start([EMPTY]);
    const path = join(folder, 'token');
    const { list } = await open(server.url, { readToken: () => readTokenFile(path) });
    await expect(list()).rejects.toMatchObject({ code: 'FORGE_DENIED' });
    for (const invalid of ['\n', 'line-one\nline-two', 'x'.repeat(20_000)]) {
      writeFileSync(path, invalid);
      await expect(list()).rejects.toMatchObject({ code: 'FORGE_DENIED' });
    }
    for (const token of ['first-token', 'second-token']) {
      writeFileSync(path, `${token}\r\n`);
      await list();
    }
    expect(server.requests.map(({ headers }) => headers.authorization)).toEqual([
      'Bearer first-token',
      'Bearer second-token',
    ]);
  });
});

describe('a faulty forge', () => {
  it.each<[string, Reply, string]>([
    ['a gateway error', { status: 502, text: '<html>' }, 'FORGE_UNREACHABLE'],
    ['an oversized response', { text: ' '.repeat(MAX_RESPONSE_BYTES + 1) }, 'FORGE_UNREACHABLE'],
    ['a login page', { text: '<html>' }, 'FORGE_REFUSED'],
    [
      'an option as a commit',
      { json: [{ number: 1, title: '', state: 'open', head: { sha: '-x' } }] },
      'FORGE_REFUSED',
    ],
    ['endless redirects', { status: 302, headers: { location: '/' } }, 'FORGE_REFUSED'],
    ['endless pages', { json: [], headers: { link: '</?page=2>; rel="next"' } }, 'FORGE_REFUSED'],
  ])('fails on %s', async (_name, reply, code) => {
    await expect((await open((await start([reply])).url)).list()).rejects.toMatchObject({ code });
  });

  it('times out, and can be cancelled', async () => {
    const server = await start([null]);
    const { list } = await open(server.url, { timeoutMs: 20 });
    await expect(list()).rejects.toMatchObject({ code: 'FORGE_UNREACHABLE' });
    const abort = new AbortController();
    const reason = new Error('shutting down');
    server.server.on('request', () => abort.abort(reason));
    await expect((await open(server.url)).list(abort.signal)).rejects.toBe(reason);
  });
});

it('trusts a private CA only if it is given, and uses the proxy variables', async () => {
  const [key, caFile] = [join(folder, 'key.pem'), join(folder, 'cert.pem')];
  const args = 'req -x509 -newkey ed25519 -nodes -subj /CN=forge -addext subjectAltName=IP:127.0.0.1'.split(' ');
  execFileSync('openssl', [...args, '-keyout', key, '-out', caFile], { stdio: 'ignore' });
  const server = await start([EMPTY], { key: readFileSync(key), cert: readFileSync(caFile) });
  const list = async (options: Partial<ForgeOptions>) => (await open(server.url, options)).list();
  await expect(list({})).rejects.toMatchObject({ code: 'FORGE_UNREACHABLE' });
  await expect(list({ caFile: key })).rejects.toMatchObject({ code: 'FORGE_UNREACHABLE' });
  expect(await list({ caFile })).toEqual([]);
  expect(await list({ env: { GIT_SSL_CAINFO: caFile } })).toEqual([]);

  const proxy = await start([null]);
  const tunnels: unknown[] = [];
  proxy.server.on('connect', (request, socket) => {
    tunnels.push(request.url);
    const upstream = connect(Number(new URL(server.url).port), '127.0.0.1');
    onTestFinished(() => void socket.destroy());
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    socket
      .on('error', () => upstream.destroy())
      .pipe(upstream.on('error', () => socket.destroy()))
      .pipe(socket);
  });
  await list({ caFile, env: { https_proxy: proxy.url, no_proxy: '127.0.0.1' } });
  expect(tunnels).toEqual([]);
  const socks = { all_proxy: proxy.url.replace('http', 'socks5') };
  await expect(list({ caFile, env: socks })).rejects.toMatchObject({ code: 'FORGE_UNREACHABLE' });
  expect(await list({ caFile, env: { ...socks, no_proxy: '127.0.0.1' } })).toEqual([]);
  expect(await list({ caFile, env: { ALL_PROXY: new URL(proxy.url).host } })).toEqual([]);
  expect(tunnels).toEqual([new URL(server.url).host]);
});
