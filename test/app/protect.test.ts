// Tests on the simulator what `windlass protect` proposes, and what it leaves alone.
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { App } from '../../src/app/app.ts';
import { checkBackups } from '../../src/app/system/doctor/backup-check.ts';
import type { Checkout } from '../../src/core/init/checkout.ts';
import type { Installation } from '../../src/ports/installation.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { never, RestoreWorld } from '../sim/restore-world.ts';
import { pinTo, SwarmDataWorld } from '../sim/swarm-data-world.ts';

const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
const call = { signal: never, stop: never, trigger: 'cli', note() {} };
let world: RestoreWorld;
let host: string;
let files: Record<string, string>;
let settings: string | null;

beforeEach(() => {
  world = new RestoreWorld();
  world.mover.folderBytes = 1000;
  host = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-host-')));
  for (const folder of ['uploads', 'movies/db', 'nas', 'settings']) mkdirSync(join(host, folder), { recursive: true });
  files = {};
  settings = 'apiVersion: windlass/v1\nkind: Controller   # mine\n';
});
afterEach(() => {
  world.dispose();
  rmSync(host, { recursive: true });
});

async function commit(): Promise<void> {
  world.sim.source.push(files);
  await world.sim.apply();
}

function deploy(mounts: readonly string[], stack?: string, volumes = '{ data: {} }', name = 'shop'): Promise<void> {
  files[`${name}/compose.yaml`] =
    `services: { web: { image: "windlass-test/busybox:1", volumes: ${JSON.stringify(mounts)} } }\nvolumes: ${volumes}\n`;
  if (stack !== undefined) files[`${name}/stack.yaml`] = `${STACK}${stack}\n`;
  return commit();
}

const readRoots = (): string[] => parse(settings ?? '')?.archives?.hostRoots ?? [];
const readStack = (name = 'shop') => parse(files[`${name}/stack.yaml`] ?? '');

function openApp(redact = world.sim.deps.redact): App {
  const { deps } = world.sim;
  const installation = {
    layout: { workDir: host, settingsPath: settings && `${host}/settings/windlass.yaml` },
    readSettings: async () => ({ text: settings, config: parse(settings ?? '') }),
  } as Installation;
  return new App({ ...deps, redact, installation, settings: { ...deps.settings, hostRoots: readRoots() } });
}

async function protect(app = openApp()) {
  const checkout: Partial<Checkout> = {
    links: [],
    exists: (path) => path in files,
    read: (path) => files[path] ?? { refused: 'missing' },
  };
  const { result, details } = await world.sim.run(
    app.backups.protect({ checkout: checkout as Checkout, stacks: [] }, call),
  );
  for (const { path, after } of details)
    if (path.startsWith('/')) settings = after;
    else files[path] = after;
  const places = result.stacks.flatMap((stack) => stack.places);
  return {
    ...result,
    actions: Object.fromEntries(places.map(({ place, action }) => [place.replace(`${host}/`, ''), action])),
  };
}

it('covers the data, leaves out the rest, and then changes nothing', async () => {
  world.sim.world.engine.addVolume('old', {});
  world.mounted.set(`${host}/nas`, { id: 'nas', path: '', freeBytes: 0, fileSystem: 'nfs4' });
  const folders = ['uploads', 'movies', 'movies/db', 'nas'].map((name) => `${host}/${name}:/${name}`);
  await deploy([...folders, 'old:/old', '/:/host'], undefined, '{ old: { external: true } }');
  expect(await checkBackups(world.ctx)).toMatchObject([{ warning: true }]);

  const first = await protect();
  expect(first.actions).toEqual({
    uploads: 'back-up',
    'movies/db': 'back-up',
    old: 'back-up',
    movies: 'leave-out',
    nas: 'leave-out',
    '/': 'leave-out',
  });
  expect(first.stacks[0]?.stops).toEqual(['web']);
  expect(readRoots()).toEqual([`${host}/movies/db`, `${host}/uploads`]);
  expect(settings).toContain('   # mine');
  expect(readStack()).toMatchObject({
    safeUpdates: 'when-possible',
    backup: { schedule: expect.any(String), keep: { daily: 7 }, drill: {} },
  });
  expect(await protect()).toMatchObject({ changes: [], actions: first.actions });

  await commit();
  expect(await protect()).toMatchObject({ changes: [], actions: first.actions });
  const [coverage] = await world.sim.run(openApp().backups.coverage({}, call));
  expect(new Set(coverage?.mounts.map(({ status }) => status))).toEqual(new Set(['captured', 'excluded']));
  expect(await checkBackups(world.ctx)).toMatchObject([{ says: expect.stringContaining('first scheduled backup') }]);
});

it('allows no system folder and none of its own, even if git asks for them', async () => {
  symlinkSync('/etc', `${host}/link`);
  settings += `archives: { replicas: [{ name: offsite, directory: ${host}/nas/windlass }] }\n`;
  const paths = ['/etc', `${host}/nas`, `${host}/link`, `${host}/settings`, world.sim.deps.settings.stateDir];
  await deploy(
    paths.map((path, index) => `${path}:/${index}`),
    `backup: { hostPaths: ${JSON.stringify([...paths, `${host}/uploads`])} }`,
  );
  expect(Object.values((await protect()).actions)).toEqual(paths.map(() => 'uncovered'));
  expect(readRoots()).toEqual([]);
});

it('does not cut a database out of the folder around it', async () => {
  mkdirSync(`${host}/uploads/movies/db`, { recursive: true });
  await deploy(['uploads', 'uploads/movies', 'uploads/movies/db'].map((name) => `${host}/${name}:/${name}`));
  expect((await protect()).stacks[0]?.sizeBytes).toBe(1000);
  expect(readStack().backup).not.toHaveProperty('volumes');
});

it('adds no folder whose payload would replace a backed-up one with a link', async () => {
  symlinkSync(`${host}/movies/db`, `${host}/uploads/db`);
  await deploy([`${host}/uploads/db:/db`], 'safeUpdates: false');
  await protect();
  expect(readRoots()).toEqual([`${host}/movies/db`]);
  await deploy([`${host}/uploads/db:/db`, `${host}/uploads:/uploads:ro`]);
  expect(await protect()).toMatchObject({ changes: [], actions: { 'uploads/db': 'back-up', uploads: 'uncovered' } });
});

it.each([
  ['sim', 'back-up'],
  ['w2', 'uncovered'],
])('covers the folder of a Swarm stack only on a configured node (%s)', async (hostname, action) => {
  world.dispose();
  world = new SwarmDataWorld(['w1']);
  files['shop/stack.yaml'] = `${STACK}runtime: swarm\n`;
  files['shop/compose.yaml'] =
    `services: { web: { image: "web:1", volumes: ["${host}/uploads:/up"], deploy: ${pinTo(hostname)} } }\n`;
  await commit();
  expect((await protect()).actions).toEqual({ uploads: action });
});

it('keeps what the settings say', async () => {
  const backup = { hostPaths: [`${host}/movies`], volumes: { exclude: ['data'] }, schedule: '0 0 * * 0' };
  await deploy([`${host}/movies:/movies`, 'data:/data'], `safeUpdates: false\nbackup: ${JSON.stringify(backup)}`);
  expect((await protect()).actions).toEqual({ movies: 'back-up', data: 'leave-out' });
  expect(readStack().backup).toEqual({ ...backup, drill: expect.anything() });
  expect(readStack().safeUpdates).toBe(false);
});

it("does not weaken the fleet's safe updates", async () => {
  files['fleet.yaml'] = 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { safeUpdates: true }\n';
  await deploy(['data:/data']);
  await protect();
  expect(readStack()).not.toHaveProperty('safeUpdates');
});

it.each([
  ['no retention', undefined, 'keep'],
  ['no schedule, which would start its retention', 'backup: { keep: { last: 1 } }', 'schedule'],
])('gives a stack with archives %s', async (_name, stack, key) => {
  await deploy(['data:/data'], stack);
  await windlass(world.sim, ['backup', 'shop']);
  expect((await protect()).suggestions).toHaveLength(1);
  expect(readStack().backup).not.toHaveProperty(key);
});

it.each([
  [false, 'leave-out'],
  [true, 'back-up'],
])('leaves out a volume on a share only before the first backup (backed up: %s)', async (isBackedUp, action) => {
  await deploy(['data:/movies', 'cache:/cache'], undefined, '{ data: {}, cache: {} }');
  world.driverOpts.set(world.sim.world.engine.volumes.get('shop_data')!, { type: 'nfs', device: ':/films' });
  if (isBackedUp) await windlass(world.sim, ['backup', 'shop']);
  expect((await protect()).actions).toEqual({ data: action, cache: 'back-up' });
});

it('puts a shared folder into the archives of both stacks, and skips a stack without data', async () => {
  await deploy([`${host}/uploads:/files`]);
  await deploy([`${host}/uploads:/files:ro`], undefined, '{}', 'cdn');
  await deploy(['/:/host:ro'], undefined, '{}', 'monitor');
  expect((await protect()).stacks).toMatchObject([
    { stack: 'cdn', stops: [] },
    { stack: 'shop', stops: ['web'] },
  ]);
  expect(readStack('cdn').backup.hostPaths).toEqual([`${host}/uploads`]);
  expect(readStack('monitor')).toBeNull();
});

it('edits the file of several copies once', async () => {
  world.addNode('attic');
  await deploy(['data:/data'], 'nodes: [local, attic]');
  const { stacks, changes } = await protect();
  expect(stacks.map(({ stack }) => stack)).toEqual(['shop', 'shop@attic']);
  expect(changes.map(({ path }) => path)).toEqual(['shop/stack.yaml']);
});

it('goes on after a stack whose file is invalid', async () => {
  await deploy(['data:/data']);
  await deploy(['data:/data'], undefined, undefined, 'blog');
  files['blog/stack.yaml'] = `${STACK}backup: [`;
  expect(await protect()).toMatchObject({
    skipped: [{ stack: 'blog', code: 'EDIT_REFUSED' }],
    changes: [{ path: 'shop/stack.yaml' }],
  });
});

it('lists no host folder without a windlass.yaml, or if its path is a secret', async () => {
  await deploy([`${host}/uploads:/uploads`]);
  expect((await protect(openApp((text) => text.replaceAll(host, '***')))).changes).toEqual([]);
  settings = null;
  expect(await protect()).toMatchObject({ changes: [], actions: { uploads: 'uncovered' } });
});

it('compares the free space with one backup, and with all that retention keeps', async () => {
  await deploy([`${host}/uploads:/uploads`]);
  for (const [freeBytes, verdict] of [
    [999, 'too-small'],
    [17_999, 'tight'],
    [18_000, 'enough'],
    [null, 'unknown'],
  ] as const) {
    vi.spyOn(world.archives, 'freeBytes').mockResolvedValue(freeBytes);
    expect((await protect()).store.verdict).toBe(verdict);
  }
});
