// Tests signing in with a token and through OpenID Connect, the life of a session, and the log of failures.
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createIdentityProvider } from '../../src/adapters/oidc/identity-provider.ts';
import { parseApi } from '../../src/bootstrap/settings/api.ts';
import type { Controller } from '../../src/core/spec/kinds/controller.ts';
import { formatLogEntry } from '../../src/core/status/log-entry.ts';
import { UsageError } from '../../src/core/usage-error.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { type Answer, CLIENT, startTestProvider } from './test-provider.ts';
import { OPERATOR_TOKEN, READ_ONLY_TOKEN, startTestServer, type TestServer } from './test-server.ts';

type Api = NonNullable<Controller['api']>;

const PUBLIC_URL = 'https://ops.example.org/windlass';
const SAME_ORIGIN = { 'Sec-Fetch-Site': 'same-origin' };
const DAY_MS = 24 * 3_600_000;

let sim: SimEnvironment;
let server: TestServer | undefined;
let provider: Awaited<ReturnType<typeof startTestProvider>>;
/** By name, without the port that the server appends: each start of the server gets another one. */
let cookies: Map<string, string>;

/** Starts the server, or restarts it on the same state. */
async function start(api: Api = {}): Promise<void> {
  await server?.close();
  const { tokens, listen, ...settings } = parseApi(api, '0')!;
  server = await startTestServer(sim, {
    settings,
    limits: { heartbeatMs: 10 },
    ...(settings.oidc && { identityProvider: createIdentityProvider(settings.oidc) }),
    mount(router, context) {
      router.all('/api/test/caller', (request) => request.json(request.get('caller')));
      router.get('/api/test/stream', (request) =>
        context.openStream(request, async ({ signal }) => void (await once(signal, 'abort'))),
      );
    },
  });
}

/** Sends a request as a browser does, with its cookies and without a token. */
async function browse(path: string, init: RequestInit = {}): Promise<Response> {
  const port = `_${new URL(server!.url).port}`;
  const cookie = [...cookies].map(([name, value]) => `${name}${name.endsWith('session') ? port : ''}=${value}`);
  const headers = { ...init.headers, cookie: cookie.join('; ') };
  const response = await server!.fetch(path, { ...init, headers, token: null, redirect: 'manual' });
  for (const line of response.headers.getSetCookie()) {
    const [, name = '', value = ''] = /^([^=]+)=([^;]*)/.exec(line) ?? [];
    if (value === '') cookies.delete(name.replace(port, ''));
    else cookies.set(name.replace(port, ''), value);
  }
  return response;
}

const signIn = (token: string, headers: Record<string, string> = SAME_ORIGIN) =>
  browse('/session', { method: 'POST', headers, body: JSON.stringify({ token }) });
const act = async (headers: Record<string, string> = SAME_ORIGIN) =>
  (await browse('/api/test/caller', { method: 'POST', headers })).status;
async function getCaller(): Promise<unknown> {
  const response = await browse('/api/test/caller');
  return response.status === 401 ? null : response.json();
}
const listFailures = () => server!.log.filter(({ reason }) => reason === 'SignInFailed').map(formatLogEntry);

beforeAll(async () => {
  provider = await startTestProvider();
});
afterAll(() => provider.close());
beforeEach(() => {
  sim = new SimEnvironment();
  server = undefined;
  cookies = new Map();
  writeFileSync(join(sim.dir, 'client-secret'), `${CLIENT.secret}\n`);
});
afterEach(async () => {
  await server?.close();
  sim.dispose();
});

it('refuses `stacks` on a token that may only read, because reading is not limited', () => {
  expect(() => parseApi({ tokens: [{ name: 'ci', file: 'ci', stacks: ['shop'] }] }, '0')).toThrow(UsageError);
});

describe('a session from a token', () => {
  const OPERATOR = { name: 'operator', role: 'operator' };

  it('has a cookie that scripts and other sites cannot use, and that the state does not contain', async () => {
    await start();
    const response = await signIn(OPERATOR_TOKEN, { ...SAME_ORIGIN, Origin: 'https://ops.example.org' });
    const attributes = response.headers.getSetCookie()[0]?.split('; ').slice(1);
    expect(attributes).toEqual(['Max-Age=604800', 'HttpOnly', 'Secure', 'SameSite=Strict']);
    expect(await getCaller()).toEqual(OPERATOR);
    const stored = JSON.stringify([...sim.deps.state.controller.sessions.entries()]);
    for (const secret of [OPERATOR_TOKEN, cookies.get('windlass_session')]) expect(stored).not.toContain(secret);
  });

  it('acts only from its own origin, whatever a proxy puts into the Authorization header', async () => {
    await start();
    expect((await signIn(OPERATOR_TOKEN, { 'Sec-Fetch-Site': 'cross-site' })).status).toBe(403);
    await signIn(OPERATOR_TOKEN, { ...SAME_ORIGIN, Authorization: `Basic ${btoa('anna:secret')}` });
    const cases: [Record<string, string>, number][] = [
      [{ ...SAME_ORIGIN, Authorization: `Basic ${btoa('anna:secret')}` }, 200],
      [{ Origin: server!.url, Authorization: 'Bearer the-token-of-a-proxy' }, 200],
      [{ 'Sec-Fetch-Site': 'same-site' }, 403],
      [{ Origin: 'http://127.0.0.1:1' }, 403],
      [{}, 403],
    ];
    for (const [headers, status] of cases) expect(await act(headers), JSON.stringify(headers)).toBe(status);
    expect((await browse('/session', { method: 'DELETE', headers: { Origin: 'null' } })).status).toBe(403);
    await signIn(READ_ONLY_TOKEN);
    expect([await act(), listFailures()]).toEqual([403, []]);
  });

  it('survives a restart until it expires, also if the lifetime is changed', async () => {
    await start();
    await signIn(OPERATOR_TOKEN);
    await sim.clock.advance(2 * DAY_MS);
    await start({ sessionLifetime: '1d' });
    expect(await getCaller()).toBeNull();
    await start({ sessionLifetime: '30d' });
    expect(await getCaller()).toEqual(OPERATOR);
    await sim.clock.advance(5 * DAY_MS);
    expect(await getCaller()).toBeNull();
    expect(await server!.app.system.sessions()).toEqual([]);
  });

  it('follows its token to another role, and ends with it', async () => {
    await start();
    await signIn(OPERATOR_TOKEN);
    const stream = await browse('/api/test/stream');
    writeFileSync(join(sim.dir, 'read-only'), OPERATOR_TOKEN);
    writeFileSync(join(sim.dir, 'operator'), 'the-next-token-0123456789');
    expect(await getCaller()).toEqual({ name: 'read-only', role: 'read-only' });
    writeFileSync(join(sim.dir, 'read-only'), READ_ONLY_TOKEN);
    await stream.text();
    expect(await getCaller()).toBeNull();
  });

  it('ends for a copy of its cookie too, by signing out or by a command', async () => {
    await start();
    await signIn(OPERATOR_TOKEN);
    const copy = new Map(cookies);
    await browse('/session', { method: 'DELETE', headers: SAME_ORIGIN });
    expect(cookies.size).toBe(0);
    cookies = copy;
    expect(await getCaller()).toBeNull();

    await signIn(OPERATOR_TOKEN);
    expect(JSON.parse((await windlass(sim, ['sessions', '-o', 'json'])).out)).toMatchObject([
      { name: 'operator', kind: 'token' },
    ]);
    expect((await windlass(sim, ['sessions', 'revoke'])).err).toContain('error[USAGE]');
    expect((await windlass(sim, ['sessions', 'revoke', 'read-only'])).err).toContain('error[NOT_FOUND]');
    expect(await getCaller()).toEqual(OPERATOR);
    for (const target of ['operator', '--all']) {
      await signIn(OPERATOR_TOKEN);
      const { out } = await windlass(sim, ['sessions', 'revoke', target, '-o', 'json']);
      expect([JSON.parse(out), await getCaller()]).toEqual([{ revoked: 1 }, null]);
    }
  });

  it('lasts an hour if the state cannot be written', async () => {
    await start();
    vi.spyOn(sim.deps.state.controller.sessions, 'put').mockImplementation(() => {
      throw new Error('the disk is full');
    });
    await signIn(OPERATOR_TOKEN);
    expect(await getCaller()).toEqual(OPERATOR);
    await sim.clock.advance(3_600_000);
    expect(await getCaller()).toBeNull();
  });
});

describe('OpenID Connect', () => {
  const ANNA = { email: 'Anna@example.org', email_verified: true };
  const ROLES = { operator: { groups: ['ops'], emails: ['anna@example.org'] }, readOnly: { groups: ['staff'] } };
  const startWith = (oidc: Partial<NonNullable<Api['oidc']>> = ROLES) =>
    start({
      publicUrl: `${PUBLIC_URL}/`,
      oidc: { issuer: provider.issuer, clientId: CLIENT.id, clientSecretFile: join(sim.dir, 'client-secret'), ...oidc },
    });
  const follow = async (path: string) => (await browse(path)).headers.get('Location') ?? '';
  const begin = (route = '/') => follow(`/oidc/start?return=${encodeURIComponent(route)}`);
  const signInAs = async (answer: Answer, route?: string) =>
    follow(`/oidc/callback${provider.authorize(await begin(route), answer)}`);

  it.each<[string, Answer, string | null, string?]>([
    ['a verified address', { claims: ANNA }, 'operator', 'Anna@example.org'],
    ['claims that only UserInfo has', { userInfo: ANNA }, 'operator', 'Anna@example.org'],
    ['both roles', { claims: { groups: ['staff', 'ops'] } }, 'operator', 'user:7'],
    [
      'a group',
      { claims: { groups: 'staff', email: ANNA.email, preferred_username: 'b\nx' } },
      'read-only',
      'user:b_x',
    ],
    ['the path of a group', { claims: { groups: ['/ops'] } }, 'operator', 'user:7'],
    ['other paths with its name', { claims: { groups: ['/contractors/ops', '/ops/interns', '//ops'] } }, null],
    ['an unverified address', { claims: { ...ANNA, email_verified: false } }, null],
    ['an address without the flag', { claims: { email: ANNA.email } }, null],
    ['the flag of another address', { claims: { email: ANNA.email }, userInfo: { ...ANNA, email: 'b@x.org' } }, null],
    ['a user name like an address', { claims: { preferred_username: 'anna@example.org', groups: ['ops2'] } }, null],
  ])('maps %s to a role', async (_, answer, role, name) => {
    await startWith();
    expect(await signInAs(answer)).toBe(`${PUBLIC_URL}/${role ? '' : '?signIn=no-role'}#/`);
    expect(await getCaller()).toEqual(role && { name, role, isPerson: true });
    expect(listFailures()).toHaveLength(role ? 0 : 1);
  });

  it.each([
    [['web'], { stacks: ['web-*'] }],
    [['staff', 'web', 'data'], { stacks: ['web-*', 'db'] }],
    [['web', 'ops'], {}],
  ])('gives a member of %j the stacks of all their teams', async (groups, limit) => {
    const teams = [
      { groups: ['web'], stacks: ['web-*'] },
      { groups: ['data'], stacks: ['db'] },
    ];
    await startWith({ ...ROLES, teams });
    await signInAs({ claims: { groups } });
    expect(await getCaller()).toEqual({ name: 'user:7', role: 'operator', isPerson: true, ...limit });
  });

  it('applies a new limit to a session that has begun', async () => {
    await startWith();
    await signInAs({ claims: ANNA });
    await startWith({ operator: { ...ROLES.operator, stacks: ['wiki'] } });
    expect((await browse('/api/v1/stacks/shop/resume', { method: 'POST', headers: SAME_ORIGIN })).status).toBe(403);
  });

  it.each([
    [{ isBasicOnly: true }, '', 'operator'],
    [{ path: '/o/windlass/' }, '/o/windlass', 'operator'],
    [{ path: '/o/windlass' }, '/o/windlass/', 'operator'],
    [{ path: '/o/other/' }, '/o/windlass', null],
  ])('at a provider with %j, the issuer path "%s" leads to the role %s', async (defaults, path, role) => {
    const other = await startTestProvider(defaults);
    onTestFinished(async () => void (await other.close()));
    await startWith({ ...ROLES, issuer: new URL(other.issuer).origin + path });
    // The second sign-in uses what the first has learned.
    for (let count = 0; count < 2; count++) {
      cookies.clear();
      await follow(`/oidc/callback${other.authorize(await begin(), { claims: ANNA })}`);
      expect(await getCaller()).toEqual(role && expect.objectContaining({ role }));
    }
  });

  it('lets nobody in by default', async () => {
    await startWith({});
    await signInAs({ claims: { ...ANNA, groups: ['ops'] } });
    expect(await getCaller()).toBeNull();
  });

  it.each<[string, Answer]>([
    ['another key', { claims: ANNA, isSignedByStranger: true }],
    ['another client', { claims: { ...ANNA, aud: 'another' } }],
    ['another issuer', { claims: { ...ANNA, iss: 'https://other.example.org' } }],
    ['another sign-in', { claims: { ...ANNA, nonce: 'another' } }],
    ['the past', { claims: { ...ANNA, exp: 1 } }],
    ['another person than UserInfo', { userInfo: { ...ANNA, sub: '8' } }],
  ])('refuses an ID token of %s', async (_, answer) => {
    await startWith();
    expect(await signInAs(answer)).toBe(`${PUBLIC_URL}/?signIn=provider-failed#/`);
    expect([await getCaller(), server!.log.at(-1)?.level]).toEqual([null, 'error']);
  });

  it('accepts an answer only once, in time, and in the browser that asked for it', async () => {
    await startWith();
    const callback = `/oidc/callback${provider.authorize(await begin(), { claims: ANNA })}`;
    const pending = cookies;
    cookies = new Map();
    expect(await follow(callback)).toContain('signIn=expired');
    cookies = new Map(pending);
    expect(await follow(callback)).toBe(`${PUBLIC_URL}/#/`);
    cookies = new Map(pending);
    expect(await follow(callback)).toContain('signIn=provider-failed');
    const late = provider.authorize(await begin(), { claims: ANNA });
    await sim.clock.advance(16 * 60_000);
    expect([await follow(`/oidc/callback${late}`), await getCaller()]).toEqual([
      expect.stringContaining('=expired'),
      null,
    ]);
  });

  it('returns each tab to its own page, and never to another site', async () => {
    await startWith();
    const routes = ['/stacks/web@edge/logs?service=a%20b', '/nodes'];
    const urls = [await begin(routes[0]), await begin(routes[1])];
    for (const [index, url] of urls.entries())
      expect(await follow(`/oidc/callback${provider.authorize(url, { claims: ANNA })}`)).toBe(
        `${PUBLIC_URL}/#${routes[index]}`,
      );
    for (const route of ['https://other.example.org/', '/a\r\nb'])
      expect(await signInAs({ claims: ANNA }, route)).toBe(`${PUBLIC_URL}/#/`);
  });

  it('gives a session the role that the settings give it now', async () => {
    await startWith();
    await signInAs({ claims: { groups: ['ops'] } });
    expect(await act()).toBe(200);
    await startWith({ readOnly: { groups: ['ops'] } });
    expect([await getCaller(), await act()]).toMatchObject([{ role: 'read-only' }, 403]);
    for (const restart of [() => startWith({}), () => startWith({ ...ROLES, clientId: 'another' }), () => start()]) {
      await restart();
      expect(await getCaller()).toBeNull();
    }
  });

  it('logs why the provider cannot be used, and still accepts tokens', async () => {
    await startWith({ clientSecretFile: join(sim.dir, 'missing') });
    expect(await begin('/nodes')).toBe(`${PUBLIC_URL}/?signIn=provider-failed#/nodes`);
    expect(server!.log.at(-1)?.message).toContain('api.oidc.clientSecretFile');
    expect([(await signIn(OPERATOR_TOKEN)).status, listFailures()]).toEqual([204, []]);
  });
});

describe('failed sign-ins', () => {
  it('are logged as the fail2ban filter expects, but not if nothing was presented', async () => {
    await start();
    cookies.set('windlass_session', 'expired');
    await getCaller();
    await browse('/metrics', { headers: { Authorization: `Basic ${btoa('anna:secret')}` } });
    expect(listFailures()).toEqual([]);
    expect((await signIn('a-wrong-token')).status).toBe(403);
    await server!.fetch('/metrics', { token: 'a-wrong-token' });
    const filter = readFileSync(new URL('../../deploy/fail2ban/windlass.conf', import.meta.url), 'utf8');
    const pattern = /^failregex = (.*)/m
      .exec(filter)![1]!
      .replace('%(_journal_prefix)s', '')
      .replace('<ADDR>', '(\\S+)');
    const matches = listFailures().map((line) => new RegExp(pattern).exec(`${new Date().toISOString()} ${line}`)?.[1]);
    expect(matches).toEqual(['127.0.0.1', '127.0.0.1']);
    expect(JSON.stringify(server!.log)).not.toContain('a-wrong-token');
  });

  it('cannot be hidden among requests without credentials, and fill the log only up to the rate', async () => {
    server = await startTestServer(sim, { limits: { failureRate: { perSecond: 0.001, burst: 2 } } });
    for (const token of [null, null, 'wrong-1', 'wrong-2', 'wrong-3']) await server.fetch('/metrics', { token });
    expect(listFailures()).toHaveLength(2);
    expect(await (await server.fetch('/session')).json()).toMatchObject({ isSignedIn: false });
  });

  it.each([
    [[], '203.0.113.7', '127.0.0.1'],
    [['127.0.0.1'], '198.51.100.1, 203.0.113.7', '203.0.113.7'],
    [['127.0.0.0/8', '10.0.0.0/8'], '198.51.100.1, [2001:db8::7]:443, 10.1.2.3', '2001:db8::7'],
    [['127.0.0.1'], '::ffff:203.0.113.7', '203.0.113.7'],
    [['127.0.0.1'], '203.0.113.7, unknown', '127.0.0.1'],
  ])('name the client behind the proxies %j with "%s"', async (trustedProxies, forwarded, client) => {
    await start({ trustedProxies });
    await signIn('a-wrong-token', { 'X-Forwarded-For': forwarded });
    expect(listFailures()).toEqual([expect.stringContaining(` client ${client}: `)]);
  });
});

it.each<Api>([
  { oidc: { issuer: 'https://id.example.org', clientId: 'a' } },
  { sessionLifetime: '0s' },
  { sessionLifetime: '366d' },
  { trustedProxies: ['10.0.0.0/33'] },
  { trustedProxies: ['10.0.0'] },
])('refuses the settings %j', (api) => {
  expect(() => parseApi(api, '0')).toThrow(UsageError);
});
