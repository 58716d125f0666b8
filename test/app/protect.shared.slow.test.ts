// Tests on the simulator what `windlass protect` proposes, and what it leaves alone.
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { App } from '../../src/app/app.ts';
import { checkBackups } from '../../src/app/system/doctor/backup-check.ts';
import { formatProposal } from '../../src/cli/views/protect.ts';
import type { Checkout } from '../../src/core/init/checkout.ts';
import { getBackupSettings } from '../../src/operations/archive/backup-settings.ts';
import { recordCurrentNeeds } from '../../src/operations/protection/record-needs.ts';
import type { Installation } from '../../src/ports/installation.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { never, RestoreWorld } from '../sim/restore-world.ts';
import { pinTo, SwarmDataWorld } from '../sim/swarm-data-world.ts';

const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
const LARGE_BYTES = 2 * 1024 ** 3;
const ONLY_ROLLBACK = {
  settings: expect.toSatisfy((settings: object) => Object.keys(settings).join() === 'onFailure'),
};
const call = { signal: never, stop: never, trigger: 'cli', note() {} };
let world: RestoreWorld;
let host: string;
let files: Record<string, string>;
let settings: string | null;
let resticProblem: string | null;
let resticObstacle: string | null;

beforeEach(() => {
  world = new RestoreWorld();
  world.mover.folderBytes = 1000;
  host = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-host-')));
  for (const folder of ['uploads', 'movies/db', 'nas', 'settings']) mkdirSync(join(host, folder), { recursive: true });
  files = {};
  resticProblem = 'restic is not installed';
  resticObstacle = null;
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
  const archives = { ...deps.archives!, findResticProblem: async () => resticProblem };
  const findResticObstacle = async () => resticObstacle;
  return new App({
    ...deps,
    archives,
    findResticObstacle,
    redact,
    installation,
    settings: { ...deps.settings, hostRoots: readRoots() },
  });
}

async function protect(app = openApp(), stacks: readonly string[] = []) {
  const checkout: Partial<Checkout> = {
    links: [],
    exists: (path) => path in files,
    read: (path) => files[path] ?? { refused: 'missing' },
  };
  const { result, details } = await world.sim.run(
    app.backups.protect({ checkout: checkout as Checkout, stacks }, call),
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
  world.mover.folderBytes = LARGE_BYTES;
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
  // The controller has been reloaded, and knows the new roots.
  await recordCurrentNeeds(world.ctx.withHostRoots(readRoots()));
  expect(await checkBackups(world.ctx)).toMatchObject([{ says: expect.stringContaining('until the first backup') }]);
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
  expect(readStack().backup).toEqual({ ...backup, drill: expect.anything(), quiesce: 'auto' });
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
  expect((await protect()).suggestions.filter(({ path }) => path === 'shop/stack.yaml')).toHaveLength(1);
  expect(readStack().backup).not.toHaveProperty(key);
});

it.each([
  [false, 'leave-out'],
  [true, 'back-up'],
])('leaves out a volume on a share only before the first backup (backed up: %s)', async (isBackedUp, action) => {
  const sizes = async (name: string) => (name === 'shop_data' ? LARGE_BYTES : 1000);
  const open = world.payloads.bind(world);
  vi.spyOn(world, 'payloads').mockImplementation((node) => ({ ...open(node), volumeSizeBytes: sizes }));
  world.restart();
  await deploy(['data:/movies', 'cache:/cache'], undefined, '{ data: {}, cache: {} }');
  world.driverOpts.set(world.sim.world.engine.volumes.get('shop_data')!, { type: 'nfs', device: ':/films' });
  if (isBackedUp) await windlass(world.sim, ['backup', 'shop']);
  expect((await protect()).actions).toEqual({ data: action, cache: 'back-up' });
});

describe('a shared folder', () => {
  const mount = (name: string, path: string, mode = 'rw', stack?: string) =>
    deploy([`${host}/${path}:/files:${mode}`], stack, '{}', name);

  it('goes to its writer, under whatever name the reader has it', async () => {
    symlinkSync('uploads', `${host}/link`);
    await mount('shop', 'uploads');
    await mount('cdn', 'link', 'ro');
    await deploy(['/:/host:ro'], undefined, '{}', 'monitor');
    expect((await protect()).stacks).toMatchObject([
      { stack: 'cdn', stops: [], places: [{ action: 'leave-out', owner: 'shop' }] },
      { stack: 'shop', stops: ['web'] },
    ]);
    expect(readStack().backup.hostPaths).toEqual([`${host}/uploads`]);
    expect(readStack('cdn').backup).toBeUndefined();
    expect(readStack('monitor').backup).toBeUndefined();
  });

  it.each(['ro', 'rw'])('goes to only one of two stacks that mount it %s', async (mode) => {
    await mount('blog', 'uploads', mode);
    await mount('shop', 'uploads', mode);
    expect((await protect()).stacks).toMatchObject([
      { places: [{ action: 'back-up' }] },
      { places: [{ owner: 'blog' }] },
    ]);
    await commit();
    expect((await protect()).changes).toEqual([]);
  });

  it("is cut out of a reader's folder around it", async () => {
    mkdirSync(`${host}/uploads/anna`);
    await mount('shop', 'uploads/anna');
    await mount('cdn', 'uploads', 'ro');
    await protect();
    expect(readStack().backup.hostPaths).toEqual([`${host}/uploads/anna`]);
    expect(readStack('cdn').backup.exclude).toEqual({ [`${host}/uploads`]: ['anna'] });
  });

  it('goes to the reader if its writer has opted out', async () => {
    await mount('shop', 'uploads', 'rw', 'backup: { schedule: never }');
    await mount('cdn', 'uploads', 'ro');
    await protect();
    expect(readStack('cdn').backup.hostPaths).toEqual([`${host}/uploads`]);
    expect(readStack().backup).toEqual({ schedule: 'never' });
  });

  it('is uncovered if only its reader is selected', async () => {
    await mount('shop', 'uploads');
    await mount('cdn', 'uploads', 'ro');
    expect(await protect(openApp(), ['cdn'])).toMatchObject({
      changes: [ONLY_ROLLBACK],
      actions: { uploads: 'uncovered' },
    });
  });

  it('is left out by a selected reader if its writer excludes it', async () => {
    await mount('shop', 'uploads', 'rw', `backup: { volumes: { exclude: [${host}/uploads] } }`);
    await mount('cdn', 'uploads', 'ro');
    expect(await protect(openApp(), ['cdn'])).toMatchObject({
      changes: [ONLY_ROLLBACK],
      actions: { uploads: 'leave-out' },
    });
  });

  it('stays in the backups of a reader that already lists it', async () => {
    await mount('shop', 'uploads');
    await mount('cdn', 'uploads', 'ro', `backup: { hostPaths: [${host}/uploads] }`);
    expect((await protect()).suggestions).toMatchObject([{ path: 'cdn/stack.yaml' }]);
    expect(readStack('cdn').backup).not.toHaveProperty('volumes');
    expect(readStack().backup.hostPaths).toEqual([`${host}/uploads`]);
  });
});

describe('a media folder', () => {
  async function protectLibrary(name: string, paths: readonly string[]) {
    for (const path of paths) {
      mkdirSync(dirname(join(host, name, path)), { recursive: true });
      writeFileSync(join(host, name, path), '');
    }
    files['shop/compose.yaml'] =
      `services: { jellyfin: { image: "windlass-test/busybox:1", volumes: ["${host}/${name}:/media:ro"] } }\n`;
    await commit();
    return (await protect()).actions;
  }

  it.each<[string, string, string[], string[]]>([
    ['photos beside films', 'media', ['Movies/a/a.mp4', 'Photos/a.jpg', 'Home Videos/a.avi'], ['media/Movies']],
    ['an unknown folder', 'media', ['tv/a/a.mp4', 'Grandma/a.mp4', 'Stuff/a.mkv'], ['media/Stuff', 'media/tv']],
    ['a loose file', 'media', ['music/a.mp3', 'wedding.mp4'], ['media/music']],
    ['photos further down', 'media', ['library/films/a.mp4', 'library/pictures/a.jpg'], ['media/library/films']],
    ['scans under the name of a library', 'media', ['tv/a.mp4', 'music/a.pdf'], ['media/tv']],
    ['only libraries', 'media', ['Movies/a.mp4', 'TV/a.mp4'], ['media']],
    ['titles that sound personal', 'tv', ['Family Guy/a.mp4', 'Notes on a Scandal/a.mp4'], ['tv']],
    ['home videos among titles', 'films', ['Heat/a.mp4', 'Home Videos/a.mp4'], ['films/Heat']],
  ])('that is large and has %s', async (_name, folder, paths, omitted) => {
    world.mover.folderBytes = LARGE_BYTES;
    const actions = await protectLibrary(folder, paths);
    expect(Object.keys(actions).filter((place) => actions[place] === 'leave-out')).toEqual(omitted);
    expect(await protect()).toMatchObject({ changes: [], actions });
  });

  it.each([
    ['a.mp3', 'back-up'],
    ['a.mkv', 'leave-out'],
  ])('that is small is judged by its files (%s)', async (file, action) => {
    expect(await protectLibrary('music', [file])).toEqual({ music: action });
  });
});

describe("the fleet's defaults", () => {
  const readSettings = async (name: string) =>
    getBackupSettings((await world.ctx.reader.read(await world.sim.source.fetch())).fleet.stacks.get(name)!);

  it('give a later stack its backups, unless it has a schedule of its own', async () => {
    await deploy(['data:/data']);
    await protect();
    await deploy(['data:/data'], undefined, undefined, 'blog');
    await deploy(['data:/data'], 'backup: { schedule: "0 0 * * 0" }', undefined, 'wiki');
    await deploy(['data:/data'], 'backup: { schedule: never }', undefined, 'scratch');
    expect(await readSettings('blog')).toEqual(parse(files['fleet.yaml']!).defaults.backup);
    expect(await readSettings('wiki')).toEqual({ schedule: '0 0 * * 0' });
    expect(await readSettings('scratch')).toEqual({});
    await protect();
    expect(files).not.toHaveProperty(['blog/stack.yaml']);
  });

  it("put a later stack's updates behind the gate, unless it has no data or opts out", async () => {
    await deploy(['data:/data']);
    await protect();
    await deploy(['data:/data'], undefined, undefined, 'blog');
    await deploy([], undefined, undefined, 'proxy');
    await deploy([], 'backup: { schedule: "0 0 * * 0" }', undefined, 'scheduled');
    await deploy(['data:/data'], 'backup: { schedule: never }', undefined, 'scratch');
    await deploy(['data:/data'], 'safeUpdates: false', undefined, 'ungated');
    await recordCurrentNeeds(world.ctx);
    const gated = (await world.sim.evaluate()).filter((stack) => stack.kind === 'evaluated' && stack.safeguards);
    expect(gated.map(({ name }) => name).sort()).toEqual(['blog', 'shop']);
  });

  it('gain safe updates if an earlier version wrote them, which deploys nothing', async () => {
    const earlier =
      'apiVersion: windlass/v1\nkind: Fleet\ndefaults:\n  # mine\n  backup:\n    schedule: 0 2 * * * # early\n    quiesce: auto\n';
    files['fleet.yaml'] = earlier;
    await deploy(['data:/data'], 'safeUpdates: when-possible');
    await protect();
    expect(files['fleet.yaml']).toBe(`${earlier}  safeUpdates: when-possible\n`);
    const runs = world.sim.deps.store.runs({ stack: 'shop' });
    await commit();
    expect(world.sim.deps.store.runs({ stack: 'shop' })).toEqual(runs);
    expect((await protect()).changes).toEqual([]);
  });

  it('keep `safeUpdates: false`', async () => {
    files['fleet.yaml'] = 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { safeUpdates: false }\n';
    await deploy(['data:/data']);
    await protect();
    expect(parse(files['fleet.yaml']).defaults.safeUpdates).toBe(false);
  });

  it('are not written if they would start the retention of existing archives', async () => {
    await deploy(['data:/data'], 'backup: { keep: { last: 1 } }');
    await windlass(world.sim, ['backup', 'shop']);
    await protect();
    expect(files).not.toHaveProperty(['fleet.yaml']);
  });

  it('are checked like the schedule of a stack', async () => {
    files['fleet.yaml'] = 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { backup: { schedule: "0 5 31 2 *" } }\n';
    world.sim.source.push(files);
    const { fleet } = await world.ctx.reader.read(await world.sim.source.fetch());
    expect(fleet.diagnostics).toMatchObject([{ severity: 'error', place: { file: 'fleet.yaml', line: 3 } }]);
  });
});

describe('large data', () => {
  beforeEach(() => {
    world.mover.folderBytes = LARGE_BYTES;
  });

  it('stays with tar without restic, and gets restic once it is installed', async () => {
    await deploy([`${host}/uploads:/uploads`]);
    const withTar = await protect();
    expect(readStack().backup).not.toHaveProperty('restic');
    expect(formatProposal(withTar)).toContain('about 3.8 GiB instead of 26.0 GiB');
    expect(formatProposal(withTar)).toContain(
      'shop: web, at the next backup, and at later ones if that stop calls for it, for about 1s',
    );
    resticProblem = null;
    const withRestic = await protect();
    expect(readStack().backup).toMatchObject({ restic: ['**'], quiesce: 'auto', bulk: [`${host}/uploads`] });
    expect(parse(files['fleet.yaml']!).defaults.backup).toMatchObject({ restic: ['**'], quiesce: 'auto' });
    expect(withRestic.store.expectedBytes).toBe(withTar.stacks[0]?.forecast.totalBytesWithRestic);
    await commit();
    expect((await protect()).changes).toEqual([]);
  });

  it('stays with tar if restic cannot run in the helper container', async () => {
    [resticProblem, resticObstacle] = [null, 'it is a script'];
    await deploy(['data:/data']);
    const report = await protect();
    expect(readStack().backup).not.toHaveProperty('restic');
    expect(parse(files['fleet.yaml']!).defaults.backup).not.toHaveProperty('restic');
    expect(report.resticObstacles).toMatchObject([{ node: 'local', stacks: ['shop'] }]);
    expect(formatProposal(report)).toContain('it is a script');
  });

  it('keeps the choices that the settings have made', async () => {
    resticProblem = null;
    await deploy([`${host}/uploads:/uploads`], 'backup: { restic: [], bulk: [], quiesce: { web: stop } }');
    const { stacks } = await protect();
    expect(readStack().backup).toMatchObject({ restic: [], bulk: [], quiesce: { web: 'stop', '*': 'auto' } });
    expect(stacks[0]?.forecast).toMatchObject({ usesRestic: false, stop: { when: 'always' } });
  });

  it('expects a stop of Redis at each backup, and says why', async () => {
    files['shop/compose.yaml'] =
      'services: { keys: { image: "windlass-test/busybox:1", command: [redis-server], volumes: ["data:/data"] } }\nvolumes: { data: {} }\n';
    await commit();
    const report = await protect();
    expect(report.stacks[0]?.forecast.stop?.when).toBe('always');
    expect(formatProposal(report)).toContain('keys, because Redis');
  });

  it.each([
    ['[dragonfly]', 1],
    ['[dragonfly, --dbfilename, "keys-{timestamp}"]', 1],
    ['[dragonfly, --dbfilename=dump]', 0],
    ['[dragonfly, --dbfilename=]', 0],
  ])('tells whether the stops of %s pile up snapshots', async (command, count) => {
    files['shop/compose.yaml'] =
      `services: { keys: { image: "windlass-test/busybox:1", command: ${command}, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`;
    await commit();
    const report = await protect();
    expect(report.stacks[0]?.stopWarnings).toHaveLength(count);
    expect(formatProposal(report).includes('--dbfilename=dump')).toBe(count > 0);
  });

  it('expects a stop at each backup on ZFS', async () => {
    world.mounted.set(`${host}/uploads`, { id: 'tank', path: '', freeBytes: 0, fileSystem: 'zfs' });
    await deploy([`${host}/uploads:/uploads`]);
    expect((await protect()).stacks[0]?.forecast.stop?.when).toBe('always');
  });

  it.each<[string, string[], string[] | undefined]>([
    ['uploads beside a program', ['index.php', 'wp-content/uploads/a.jpg'], ['/wp-content/uploads']],
    ["users' files beside a database", ['app.db', 'data/anna/a.pdf'], ['/data']],
    ['only photos', ['2026/a.heic', '2026/b.mov'], ['']],
    ['unknown files', ['data/objects/ab12', 'app.ini'], undefined],
  ])('is rehearsed without its bulk if it has %s', async (_name, paths, bulk) => {
    for (const path of paths) {
      mkdirSync(dirname(join(host, 'site', path)), { recursive: true });
      writeFileSync(join(host, 'site', path), '');
    }
    await deploy([`${host}/site:/site`]);
    await protect();
    expect(readStack().backup.bulk).toEqual(bulk?.map((path) => `${host}/site${path}`));
  });

  it('has no bulk while it is small', async () => {
    world.mover.folderBytes = 1000;
    await deploy([`${host}/uploads:/uploads`]);
    await protect();
    expect(readStack().backup).not.toHaveProperty('bulk');
  });
});

it('edits the file of several copies once', async () => {
  world.addNode('attic');
  await deploy(['data:/data'], 'nodes: [local, attic]');
  const { stacks, changes } = await protect();
  expect(stacks.map(({ stack }) => stack)).toEqual(['shop', 'shop@attic']);
  expect(changes.map(({ path }) => path)).toEqual(['fleet.yaml', 'shop/stack.yaml']);
});

it('goes on after a stack whose file is invalid', async () => {
  await deploy(['data:/data']);
  await deploy(['data:/data'], undefined, undefined, 'blog');
  files['blog/stack.yaml'] = `${STACK}backup: [`;
  expect(await protect()).toMatchObject({
    skipped: [{ stack: 'blog', code: 'EDIT_REFUSED' }],
    changes: [{ path: 'fleet.yaml' }, { path: 'shop/stack.yaml' }],
  });
});

it('lists no host folder without a windlass.yaml, or if its path is a secret', async () => {
  await deploy([`${host}/uploads:/uploads`]);
  expect((await protect(openApp((text) => text.replaceAll(host, '***')))).changes).toMatchObject([
    { path: 'fleet.yaml' },
  ]);
  settings = null;
  expect(await protect()).toMatchObject({ changes: [], actions: { uploads: 'uncovered' } });
});

it('compares the free space with one backup, and with all that retention keeps', async () => {
  await deploy([`${host}/uploads:/uploads`]);
  for (const [freeBytes, verdict] of [
    [999, 'too-small'],
    [12_999, 'tight'],
    [13_000, 'enough'],
    [null, 'unknown'],
  ] as const) {
    vi.spyOn(world.archives, 'freeBytes').mockResolvedValue(freeBytes);
    expect((await protect()).store.verdict).toBe(verdict);
  }
});

describe('the stacks that have no page to ask for', () => {
  const PAGE = { status: 200, location: null, html: '' };
  const TEST_HOOK = 'hooks: { test: [{ exec: { service: web, command: ["true"] } }] }';

  it.each([
    ['no port', [], undefined, true],
    ['only the port of Redis', [6379], undefined, true],
    ['a web port', [6379, 8080], undefined, false],
    ['a web port that it keeps from being asked', [8080], 'ask: { web: false }', true],
    ['a `test` hook', [], TEST_HOOK, false],
  ])('are told apart from one with %s, without a request', async (_title, ports, settings, isListed) => {
    world.sim.world.serve = () => Object.fromEntries(ports.map((port) => [port, () => PAGE]));
    await deploy(['data:/data'], settings);
    const report = await protect();
    expect(report.unasked).toEqual(isListed ? [{ stack: 'shop', healthchecks: [] }] : []);
    expect(formatProposal(report).includes('shop: only that the containers keep running')).toBe(isListed);
    expect(world.sim.world.requests).toEqual([]);
  });

  it('are found without a relay, and with one run of Compose for each stack', async () => {
    for (const name of ['blog', 'shop', 'wiki']) await deploy(['data:/data'], undefined, undefined, name);
    const open = vi.spyOn(world.sim.deps.relay, 'open');
    world.sim.deps.state.recentComposeOutputs.clear();
    const resolve = vi.spyOn(world.sim.deps.engine, 'resolve');
    expect((await protect()).unasked).toHaveLength(3);
    expect(open).not.toHaveBeenCalled();
    expect(resolve).toHaveBeenCalledTimes(3);
  });

  it('include one whose copy has answered only with an error', async () => {
    world.sim.world.serve = () => ({ 80: () => PAGE });
    await deploy(['data:/data']);
    const answer = { port: 80, status: 502, path: '/' };
    world.sim.deps.state.stack.answers.put('shop', [{ service: 'web', path: '/', answer }]);
    expect((await protect()).unasked).toMatchObject([{ stack: 'shop' }]);
  });
});

describe('the guard against bad updates', () => {
  const service = (fields: string): string => `services: { web: { image: "windlass-test/busybox:1", ${fields} } }\n`;
  const FLEET = 'apiVersion: windlass/v1\nkind: Fleet\n';

  it('rolls back the stacks without data, and lists those that nothing guards', async () => {
    files = {
      'proxy/compose.yaml': service(
        'volumes: ["./conf:/conf:ro", "./main.conf:/main.conf", "/var/run/docker.sock:/s"]',
      ),
      'proxy/conf/site.conf': 'proxy_pass http://pgadmin:80;',
      'proxy/main.conf': '',
      'never/compose.yaml': service(''),
      'never/stack.yaml': `${STACK}backup: { schedule: never }\n`,
      'held/compose.yaml': service(''),
      'held/stack.yaml': `${STACK}onFailure: hold\n`,
      'client/compose.yaml': service('environment: { STORE: "postgres://app:secret@elsewhere/app" }'),
      'filed/compose.yaml': service('volumes: ["./app.ini:/app.ini:ro"]'),
      'filed/app.ini': '[database]\nHOST = elsewhere\n',
      'json/compose.yaml': service('volumes: ["./app.json:/app.json:ro"]'),
      'json/app.json': '{ "lease-database": { "host": "elsewhere" } }',
      'php/compose.yaml': service('volumes: ["./config.php:/config.php:ro"]'),
      'php/config.php': "<?php define( 'DB_HOST', 'elsewhere' );",
      'seeded/compose.yaml': service('volumes: ["./app.db:/app.db"]'),
      'seeded/app.db': '',
      'hooked/compose.yaml': service(''),
      'hooked/stack.yaml': `${STACK}hooks: { post_update: [{ exec: { service: web, command: up } }] }\n`,
      'gated/compose.yaml': service('environment: { DB_HOST: elsewhere }'),
      'gated/stack.yaml': `${STACK}safeUpdates: true\n`,
    };
    await deploy(['data:/data']);
    const first = await protect();
    const rolledBack = first.changes.filter(({ settings }) => settings['onFailure'] === 'rollback-if-safe');
    expect(rolledBack.map(({ path }) => path)).toEqual(['never/stack.yaml', 'proxy/stack.yaml']);
    expect(first.unguarded).toMatchObject([
      { stack: 'client', hazards: ['database'] },
      { stack: 'filed', hazards: ['database'] },
      { stack: 'held', hazards: [] },
      { stack: 'hooked', hazards: ['migration'] },
      { stack: 'json', hazards: ['database'] },
      { stack: 'php', hazards: ['database'] },
      { stack: 'seeded', hazards: ['mount'] },
    ]);
    await commit();
    expect(await protect()).toMatchObject({ changes: [], unguarded: first.unguarded, unsafeRollbacks: [] });
  });

  it("keeps the fleet's choice, and warns of a rollback on data", async () => {
    files['fleet.yaml'] = `${FLEET}defaults: { onFailure: hold }\n`;
    files['proxy/compose.yaml'] = service('');
    await deploy(['data:/data'], 'onFailure: rollback');
    const report = await protect();
    expect(report.unguarded).toMatchObject([{ stack: 'proxy' }]);
    expect(report.unsafeRollbacks).toMatchObject([{ stack: 'shop', hazards: ['mount'] }]);
    expect(files).not.toHaveProperty(['proxy/stack.yaml']);
    expect(readStack().onFailure).toBe('rollback');
  });

  it.each([
    ['that has no data', 'onFailure: rollback', [], 'rollback-if-safe'],
    ['that has gained data since', 'onFailure: rollback', ['data:/data'], 'rollback-if-safe'],
    ['whose line has a comment', 'onFailure: rollback # on purpose', ['data:/data'], 'rollback'],
  ])('judges the `rollback` of a stack %s', async (_title, line, mounts, value) => {
    const isNamedByDoctor = async () =>
      (await world.sim.run(checkBackups(world.ctx))).some(({ check }) => check === 'rollbacks');
    await deploy([], line);
    await deploy(mounts, `${line}\ndrift: warn`);
    expect(await isNamedByDoctor()).toBe(value !== 'rollback');
    await protect();
    expect(readStack().onFailure).toBe(value);
    await commit();
    expect(await isNamedByDoctor()).toBe(false);
  });
});

describe('a client and its database', () => {
  async function deployClient(name: string): Promise<void> {
    files[`${name}/compose.yaml`] = JSON.stringify({
      services: {
        app: { image: 'windlass-test/busybox:1', environment: { DB_HOST: 'store' }, volumes: ['data:/data'] },
      },
      volumes: { data: {} },
      networks: { default: { external: true, name: 'db_default' } },
    });
    await commit();
  }

  beforeEach(async () => {
    world.sim.world.addImage('mongo:7');
    files['db/compose.yaml'] =
      'services: { store: { image: "mongo:7", volumes: ["rows:/rows"] } }\nvolumes: { rows: {} }';
    await deploy(['data:/data']);
    await deployClient('wiki');
  });

  it('get the same time of night, as does a client that is added later', async () => {
    await protect();
    const { schedule, keep } = readStack('db').backup;
    expect(readStack('wiki').backup.schedule).toBe(schedule);
    expect(readStack('shop').backup.schedule).not.toBe(schedule);
    await deployClient('blog');
    await protect();
    expect(readStack('blog').backup).toMatchObject({ schedule, keep, quiesce: 'auto' });
    await commit();
    expect((await protect()).changes).toEqual([]);
  });

  it('get the time that one of them has already', async () => {
    files['wiki/stack.yaml'] = `${STACK}backup: { schedule: "30 23 * * *" }\n`;
    await commit();
    await protect(openApp(), ['db']);
    expect(readStack('db').backup.schedule).toBe('30 23 * * *');
  });
});
