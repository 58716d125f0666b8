// Loads fleets with submodules through real git, from a server on the loopback interface.
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { RealClock } from '../../../src/adapters/clock/real-clock.ts';
import { openCheckout } from '../../../src/adapters/git/clone/checkout.ts';
import { openConfiguredSource } from '../../../src/bootstrap/source.ts';
import { planInit } from '../../../src/core/init/plan-init.ts';
import { mergeInMemory } from '../../../src/operations/preview/merged-source.ts';
import { FleetReader } from '../../../src/operations/source/fleet-reader.ts';
import { type GitServer, serve, TestRepository } from '../../adapters/git/fixture.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const WEB = 'services:\n  web: { image: windlass-test/web:1 }\n';
const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
let sim: SimEnvironment;
let server: GitServer;
let app: TestRepository;
let fleet: TestRepository;

beforeEach(async () => {
  sim = new SimEnvironment();
  server = await serve(sim.dir);
  app = new TestRepository(join(sim.dir, 'acme/shop'));
  fleet = new TestRepository(join(sim.dir, 'acme/fleet'));
  app.commit('first', { 'compose.yaml': WEB, 'dev/compose.yaml': WEB, version: '1' });
  fleet.commit('first', {
    'shop/stack.yaml': `${STACK}name: shop\nfiles: [src/compose.yaml]\n`,
    'other/compose.yaml': WEB,
  });
});
afterEach(async () => {
  await server.close();
  await sim.dispose();
});

function pin(url = '../shop', { path = 'shop/src', commit = app.git('rev-parse', 'HEAD'), into = fleet } = {}) {
  into.git('config', '-f', '.gitmodules', `submodule.${path}.path`, path);
  into.git('config', '-f', '.gitmodules', `submodule.${path}.url`, url);
  into.git('update-index', '--add', '--cacheinfo', `160000,${commit},${path}`, '.gitmodules');
  into.git('commit', '-qm', 'pin');
  return into.git('rev-parse', 'HEAD');
}

function open(submodules = [{ prefix: `${server.url}/acme/` }], url = `${server.url}/acme/fleet`) {
  const options = { source: { name: 'main', url, ref: 'main' }, submodules };
  const opened = openConfiguredSource(options, join(sim.dir, 'controller'), new RealClock(), null);
  onTestFinished(() => opened.close());
  const reader = new FleetReader({ ...sim.deps, source: opened.source });
  return { ...opened, reader, read: async () => reader.read(await opened.source.fetch()) };
}

const listErrors = ({ fleet }) => fleet.broken.get('shop')?.map(({ code }) => code);
const listRequests = (name) => server.requests.filter(({ url }) => url.includes(name));
async function readVersion(source, { fleet }) {
  const { oid } = fleet.stacks.get('shop').files.find(({ path }) => path === 'shop/src/version');
  return Buffer.from(await source.blob(oid, 100)).toString();
}

it('reads the pinned commit, discovers nothing in it, and keeps it after its repository is gone', async () => {
  fleet.commit('discover', {
    'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\ndiscover: ["**/"]\nleftOut: [unused]\n',
  });
  pin('../unused', { path: 'unused' });
  const first = pin();
  app.commit('second', { version: '2' });
  const { source, read, close } = open();
  const snapshot = await read();
  expect([[...snapshot.fleet.stacks.keys()], snapshot.fleet.diagnostics]).toEqual([['other', 'shop'], []]);
  expect(await readVersion(source, snapshot)).toBe('1');
  pin();
  const second = await read();
  expect(await readVersion(source, second)).toBe('2');
  expect(second.fleet.stacks.get('other')).toBe(snapshot.fleet.stacks.get('other'));
  expect(listRequests('unused')).toEqual([]);

  await source.exportTo(join(sim.dir, 'standby'), second.revision.commit);
  await close();
  rmSync(app.path, { recursive: true });
  const standby = open([], join(sim.dir, 'standby'));
  expect(await readVersion(standby.source, await standby.read())).toBe('2');
  expect(await readVersion(standby.source, await standby.reader.read(first))).toBe('1');
});

it('sends a credential only below its prefix, and connects to nothing outside the prefixes', async () => {
  const passwordFile = join(sim.dir, 'token');
  writeFileSync(passwordFile, 'token-of-the-apps');
  const { read } = open([{ prefix: `${server.url}/acme/`, passwordFile }, { prefix: `${server.url}/moved/` }]);
  pin('../../acme-other/shop');
  expect([listErrors(await read()), listRequests('shop')]).toEqual([['TREE_REFUSED'], []]);
  pin('../../moved/elsewhere/shop');
  expect(listErrors(await read())).toEqual(['SUBMODULE_UNAVAILABLE']);
  expect(listRequests('shop').filter(({ url }) => !url.startsWith('/moved/'))).toEqual([]);
  pin('git@127.0.0.1:acme/shop');
  expect(listErrors(await read())).toBeUndefined();
  expect(server.requests.filter(({ authorization }) => authorization)).toEqual(listRequests('/acme/shop/'));
});

it('loads the other stacks while a server hangs or refuses, and this one once it answers', async () => {
  const { promise: hold, resolve: answer } = Promise.withResolvers();
  server.options = { hold, authorization: 'another' };
  pin(`${server.url}/acme/shop`);
  const { source, reader, read } = open(undefined, fleet.path);
  reader.submoduleWaitMs = 0;
  const hung = await read();
  expect([[...hung.fleet.stacks.keys()], listErrors(hung)]).toEqual([['other'], ['SUBMODULE_PENDING']]);
  answer();
  await vi.waitUntil(() => reader.hasChanged(hung), { timeout: 50_000 });
  const refused = await reader.read(hung.revision.commit);
  expect(refused.fleet.broken.get('shop')[0].summary).toContain('authentication failed');
  server.options = {};
  expect(await reader.hasChanged(refused)).toBe(false);
  await source.fetch();
  await vi.waitUntil(() => reader.hasChanged(refused), { timeout: 50_000 });
  expect(await readVersion(source, await read())).toBe('1');
});

it("fetches an older commit from a server that has only git's first protocol", async () => {
  server.options = { protocol: '' };
  pin();
  app.commit('second', { version: '2' });
  const { source, read } = open();
  expect(await readVersion(source, await read())).toBe('1');
});

it('sets a nested submodule aside without fetching it', async () => {
  pin('../theme', { path: 'theme', into: app });
  pin();
  const { unusable } = (await open().read()).fleet.stacks.get('shop');
  expect(unusable).toMatchObject([{ path: 'shop/src/theme', diagnostic: { code: 'TREE_REFUSED' } }]);
  expect(listRequests('theme')).toEqual([]);
});

it('previews a moved pin in the disposable mirror, and does not fetch a new URL', async () => {
  const base = pin();
  const { source, pullRequestMirror: mirror, read } = open();
  const { listing: target } = await read();
  fleet.git('switch', '-qc', 'proposal');
  const preview = async (head) => {
    await mirror.fetch('refs/heads/proposal', head, new AbortController().signal);
    const merge = await mergeInMemory({
      source: mirror.source,
      target,
      base,
      head,
      changedPaths: ['.gitmodules', 'shop/src'],
    });
    return new FleetReader({ ...sim.deps, source: { ...mirror.source, ...merge.source } }).read(merge.commit);
  };
  app.commit('second', { version: '2' });
  const moved = await preview(pin());
  expect(await readVersion(mirror.source, moved)).toBe('2');
  await expect(readVersion(source, moved)).rejects.toMatchObject({ code: 'GIT_OBJECT_MISSING' });
  expect([listErrors(await preview(pin('../payroll'))), listRequests('payroll')]).toEqual([['NOT_PREVIEWED'], []]);
});

it('declares a project in a submodule with init, but not one that is only built, and reads it from a shallow checkout', async () => {
  app.commit('second', { version: '2' });
  for (const path of ['shop/src', 'wiki', 'blog/src'])
    fleet.git('-c', 'protocol.file.allow=always', 'submodule', 'add', '--depth=1', `file://${app.path}`, path);
  fleet.commit('add', { 'blog/compose.yaml': 'services:\n  web: { build: src }\n' });
  const { files } = planInit(await openCheckout(fleet.path));
  expect([...files.keys()]).toEqual(['stacks/wiki.yaml', 'fleet.yaml']);
  fleet.commit('init', Object.fromEntries(files));
  const { stacks, diagnostics } = (await open([], fleet.path).read()).fleet;
  expect([[...stacks.keys()], diagnostics]).toEqual([['blog', 'other', 'shop', 'wiki'], []]);
});
