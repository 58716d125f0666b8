// Commands with `--server`, against the real server on the simulator.
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { readVersion } from '../../src/bootstrap/package-files.ts';
import { COMMANDS } from '../../src/cli/registry.ts';
import { publishEvent } from '../../src/state/event-bus.ts';
import { createCertificate } from '../adapters/notify/fixture.ts';
import {
  OPERATOR_TOKEN,
  READ_ONLY_TOKEN,
  startTestServer,
  type TestServer,
  type TestServerOptions,
} from '../server/test-server.ts';
import { SimArchives } from '../sim/sim-archives.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { type TerminalOptions, windlass } from './fake-terminal.ts';

const HEADER = 'apiVersion: windlass/v1\nkind: Stack\n';
const compose = (image: string, extra = '') =>
  `services: { web: { image: "windlass-test/${image}", volumes: ["data:/data"]${extra} } }\nvolumes: { data: {} }\n`;

describe('with a controller', () => {
  let sim: SimEnvironment;
  let server: TestServer;
  /** The first argument of `windlass` is null, so opening any local state fails the command. */
  const remote = (line: string, { env, ...options }: TerminalOptions = {}) =>
    windlass(null, line.split(' '), {
      env: { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN, ...env },
      ...options,
    });
  const restart = async (
    settings: NonNullable<TestServerOptions['settings']>,
    version = readVersion(),
  ): Promise<void> => {
    await server.close();
    server = await startTestServer(sim, { settings, version });
  };
  const emit = (message: string) =>
    publishEvent(sim.deps, { stack: 'shop', revision: '', level: 'info', reason: 'ActionRequested', message });

  beforeEach(async () => {
    sim = new SimEnvironment();
    new SimArchives(sim).volumes.set('shop_data', { 'rows.txt': 'rows' });
    sim.source.push({
      'shop/compose.yaml': compose('busybox:1'),
      'shop/stack.yaml': `${HEADER}hooks: { pre_update: [{ sleep: 1s }] }\n`,
      'wiki/compose.yaml': compose('busybox:1'),
      'old/compose.yaml': compose('busybox:1'),
    });
    await windlass(sim, ['apply', '--yes']);
    server = await startTestServer(sim);
  });
  afterEach(async () => {
    await server.close();
    sim.dispose();
  });

  it('prints what the local command prints, and exits with the same code', async () => {
    const archive = (await windlass(sim, ['backup', 'shop'])).out.trim();
    await windlass(sim, ['suspend', 'wiki', '--reason', 'a test']);
    sim.source.push({
      'shop/compose.yaml': compose('web:1'),
      'wiki/compose.yaml': compose('web:1'),
      'broken/compose.yaml': compose('web:1'),
      'broken/stack.yaml': `${HEADER}nonsense: true\n`,
      'blocked/compose.yaml': compose('web:1', ', environment: { KEY: "ref+vault://missing" }'),
      old: null,
    });
    // Ages are then shown in days, and do not change during the test.
    await sim.clock.advance(100.5 * 24 * 3_600_000);
    const lines = [
      ...['get', 'get shop', 'get nothing', 'history', 'history shop --limit 0', 'events shop', 'nodes', 'logs shop'],
      ...['plan', 'plan shop --detailed-exitcode --steps', 'plan nothing', 'diff shop', 'diff broken', 'diff blocked'],
      ...['backups list', `backups show ${archive.slice(0, 12)}`, 'backups coverage shop', 'requests'],
      ...['hooks show shop', 'hooks show broken', 'hooks graph shop pre_update', 'hooks log shop pre_update'],
      ...['wait shop --timeout 0', 'wait shop --for Stalled --timeout 0'],
    ];
    const codes = new Set<number>();
    for (const line of [...lines, ...lines.map((line) => `${line} -o json`), 'plan -o markdown']) {
      const local = await windlass({ deps: sim.deps, run: (work) => work }, line.split(' '));
      codes.add(local.code);
      const served = await remote(line, { env: { WINDLASS_API_TOKEN: READ_ONLY_TOKEN } });
      // Only a wait through the server does not fetch first, and says so.
      expect.soft({ ...served, err: served.err.replace(/^using the last fetched commit .*\n/m, '') }, line).toEqual({
        ...local,
        err: line.startsWith('get') ? local.err.replace(/^no controller is running.*\n/m, '') : local.err,
      });
    }
    expect([...codes].sort()).toEqual([0, 1, 2, 3]);
  }, 120_000);

  it('sends no secret in the details of a plan or a diff', async () => {
    const secret = 'a-secret-value';
    sim.hidden.push(secret);
    sim.source.push({
      'shop/compose.yaml': compose('web:1', `, environment: { KEY: ${secret} }`),
      'shop/stack.yaml': `${HEADER}hooks: { pre_update: [{ halt: ${secret} }] }\n`,
    });
    for (const path of ['plan?steps=true', 'stacks/shop/diff?files=true']) {
      const text = await (await server.fetch(`/api/v1/cli/${path}`)).text();
      expect(JSON.parse(text).details).toBeDefined();
      expect(text).not.toMatch(new RegExp(`${secret}|"saved"|"resolved"`));
    }
  });

  it('suspends, resumes and backs up with an operator token only', async () => {
    const refused = await remote('suspend shop', { env: { WINDLASS_API_TOKEN: READ_ONLY_TOKEN } });
    expect([refused.code, refused.err, sim.deps.store.holds('shop')]).toEqual([
      1,
      expect.stringContaining('[FORBIDDEN]'),
      [],
    ]);
    expect((await remote('suspend shop --reason maintenance --until 2h')).code).toBe(0);
    const [hold] = sim.deps.store.holds('shop');
    expect([hold?.reason, Math.round(((hold?.untilMs ?? 0) - sim.clock.nowMs()) / 3_600_000)]).toEqual([
      'maintenance',
      2,
    ]);
    expect(JSON.parse((await remote('resume shop -o json')).out)).toEqual({
      stack: 'shop',
      lifted: [hold],
      endsRollback: false,
    });
    const backup = await sim.run(remote('backup shop'));
    expect(await server.app.backups.list({})).toMatchObject([{ id: backup.out.trim() }]);
    expect(backup.err).toMatch(/^reading volume data\n[\s\S]*^backed up shop: /m);
  });

  it('reconciles and waits, but reports no success at an old commit', async () => {
    await server.startController();
    const revision = sim.source.push({ 'wiki/compose.yaml': compose('web:1') });
    const done = await sim.run(remote('reconcile wiki --wait -o json'));
    expect(JSON.parse(done.out)).toEqual({ by: 'controller', revision, ready: ['wiki'], notReady: [] });
    sim.source.reachable = false;
    const failed = await sim.run(remote('reconcile --all --wait'));
    expect([failed.code, failed.err]).toEqual([1, expect.stringContaining('[GIT_UNREACHABLE]')]);
  });

  it('follows events across a restart of the server, on a unix socket', async () => {
    const listen = { path: join(sim.dir, 'api.sock') };
    await restart({ listen });
    emit('first');
    const stop = new AbortController();
    let printed = '';
    const waitFor = (text: string) =>
      vi.waitFor(async () => {
        await sim.clock.advance(1_000);
        expect(printed).toContain(text);
      }, 60_000);
    const following = remote('events shop --follow --limit 1 -o json', {
      stop: stop.signal,
      redact(text) {
        printed += text;
        return text;
      },
    });
    await waitFor('first');
    emit('second');
    await waitFor('second');
    await server.close();
    emit('third');
    server = await startTestServer(sim, { settings: { listen } });
    await waitFor('third');
    stop.abort();
    const { code, out } = await following;
    expect([
      code,
      ...out
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line).message),
    ]).toEqual([0, 'first', 'second', 'third']);
  });

  it('removes escapes from text and keeps them in JSON', async () => {
    const line = 'a\u001b]0;title\u0007\u001b[31m\u009b2Jb';
    sim.world.containersOf('shop')[0]?.logs.push({ atMs: sim.clock.nowMs(), line: { stream: 'stdout', text: line } });
    const [text, json] = [await remote('logs shop --tail 1'), await remote('logs shop --tail 1 -o json')];
    expect(text.out).toBe('shop-web-1 | a]0;title2Jb\n');
    expect(JSON.parse(json.out).line).toBe(line);
    expect(json.out).not.toContain('\u009b');
  });

  it('verifies the certificate, and reads the token from a file', async () => {
    const { certFile, keyFile } = createCertificate();
    await restart({ tls: { certFile, keyFile } });
    expect((await remote('get')).err).toContain('[API_UNREACHABLE]');
    const line = `get --ca-file ${certFile} --token-file ${join(sim.dir, 'read-only')}`;
    expect((await remote(line, { env: { WINDLASS_API_TOKEN: 'a-wrong-token' } })).code).toBe(0);
    const wrong = await remote(`get --ca-file ${certFile}`, { env: { WINDLASS_API_TOKEN: 'a-wrong-token' } });
    expect([wrong.code, wrong.err]).toEqual([1, expect.stringContaining('[UNAUTHORIZED]')]);
  });

  it.each(['0.8.0', '99.0.0'])('refuses a controller of version %s before it acts', async (version) => {
    await restart({}, version);
    const { code, err } = await remote('suspend shop');
    expect(code).toBe(1);
    expect(err).toContain('CONTROLLER_VERSION');
    expect(sim.deps.store.holds('shop')).toEqual([]);
  });

  it('accepts a controller of another patch release', async () => {
    await restart({}, readVersion().replace(/\d+$/, '99'));
    expect((await remote('get')).code).toBe(0);
  });

  it('refuses flags and addresses that cannot work', async () => {
    for (const line of [
      ...['get --state x', 'plan --out x', 'backup --group all', 'requests --published', 'wait shop --revision head'],
      ...[
        'get --server=',
        'get --server 127.0.0.1',
        `get --server ${server.url}/#token=hidden`,
        'get --token-file /dev/null',
      ],
    ]) {
      const { code, out, err } = await remote(line);
      expect([line, code, out, err.includes('hidden')]).toEqual([line, 3, '', false]);
    }
  });

  it('refuses every other command, also if the server comes from the environment', async () => {
    for (const { path, arity } of COMMANDS.filter(({ remote }) => !remote)) {
      const line = [...path, ...Array<string>(arity[0]).fill('x')].join(' ');
      const isStateless = ['completion', 'explain', 'schema'].includes(path[0] ?? '');
      const { code, err } = await remote(isStateless ? `${line} --server ${server.url}` : line);
      expect([line, code, err]).toEqual([
        line,
        3,
        expect.stringContaining(isStateless ? '--server' : 'WINDLASS_SERVER'),
      ]);
    }
  });
});
