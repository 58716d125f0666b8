// A volume or folder that was deleted behind Windlass's back is reported, and harmless changes are not.
import { cpSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { openArchiveBackend } from '../../../src/bootstrap/archives.ts';
import { Fault } from '../../../src/core/fault.ts';
import { findArchivesInUse } from '../../../src/operations/archive/archives-in-use.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { listDataNotices, unwatchVolume } from '../../../src/operations/storage/vanished-data.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { never } from '../../sim/restore-world.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { CONFIGURED, declareShop, SwarmDataWorld } from '../../sim/swarm-data-world.ts';
import { deployFleet, IMAGE } from '../reconcile/cross-stack-fleet.ts';
import { COMPOSE, deploy, deployPrograms, execute, planWork, readData, STACK } from '../restore/partial-fixture.ts';

const WARN = 'onDataLeft: warn';
const REFUSE = 'onDataLeft: refuse';
const declare = (mounts: string, settings = '') => ({
  'shop/compose.yaml': `services:\n  db: { ${IMAGE}, volumes: [${mounts}] }\nvolumes: { one: {}, two: {} }\n`,
  'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}\n`,
  'shop/conf/a': '1',
});

async function deployShop(mounts: string, settings = '') {
  const fleet = await deployFleet(declare('', settings));
  const { sim } = fleet;
  const folder = join(sim.dir, 'stacks/shop/tree/shop/data');
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'orders'), '42');
  sim.source.push(declare(mounts, settings));
  await fleet.converge();
  return {
    ...fleet,
    folder,
    listNotices: () => listDataNotices(sim.deps, 'shop'),
    countAlerts: () => sim.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === 'DataVanished').length,
    down(volumes = [...sim.world.engine.volumes.keys()]) {
      sim.world.remove('shop-db-1');
      for (const name of volumes) sim.world.engine.removeVolume(name);
    },
  };
}
type Shop = Awaited<ReturnType<typeof deployShop>>;

describe.each<[string, string, (shop: Shop) => unknown]>([
  ['a named volume', 'one:/data', () => {}],
  ['a volume that exists again', 'one:/data', ({ sim }) => sim.world.engine.addVolume('shop_one', {})],
  ['a volume of an older release', 'one:/data', ({ sim }) => sim.deps.state.stack.watchedData.delete('shop')],
  ['a folder', './data:/data', ({ folder }) => rmSync(folder, { recursive: true })],
])('the loss of %s', (_name, mounts, lose) => {
  it.each(['warn', 'refuse'])('is named until it is acknowledged, with %s', async (setting) => {
    const shop = await deployShop(mounts, `onDataLeft: ${setting}`);
    shop.down();
    lose(shop);
    await shop.run('apply --yes');
    shop.sim.crash();
    await shop.run('apply --yes');
    expect(shop.listRunning('shop')).toEqual(setting === 'warn' ? ['shop'] : []);
    expect(JSON.parse((await shop.run('get shop -o json')).out).leftBehind).toMatchObject([
      { kind: 'vanished', service: 'db', target: '/data' },
    ]);
    await shop.run('stack acknowledge shop');
    await shop.converge();
    expect(shop.listNotices()).toEqual([]);
    expect(shop.countAlerts()).toBe(1);
  });
});

it.each<[string, string, (shop: Shop) => unknown]>([
  ['an excluded cache', 'two:/cache', () => {}],
  ['a purged volume', 'one:/data', ({ sim }) => unwatchVolume(sim.deps, 'shop', 'shop_one')],
  ['a volume that git gives up', 'one:/data', ({ sim }) => sim.source.push(declare('two:/data', WARN))],
  ['a folder from git', './conf:/conf', ({ folder }) => rmSync(join(folder, '../conf'), { recursive: true })],
  [
    'a folder that its copy has replaced',
    './data:/data',
    ({ folder }) => {
      renameSync(folder, `${folder}.old`);
      cpSync(`${folder}.old`, folder, { recursive: true });
    },
  ],
  [
    'a failed read',
    './data:/data',
    ({ sim }) => vi.spyOn(sim.deps.hostFiles, 'inspect').mockRejectedValue(new Fault('HOST_FILE_UNREADABLE', 'EIO')),
  ],
])('reports nothing for %s', async (_name, mounts, change) => {
  const shop = await deployShop(mounts, `${REFUSE}\nbackup: { volumes: { exclude: [two] } }`);
  shop.down();
  change(shop);
  await shop.converge();
  expect(shop.countAlerts()).toBe(0);
});

it.each([
  ['start', 'warn'],
  ['start', 'refuse'],
  ['restart', 'refuse'],
])('reports a deleted folder at a manual %s, with %s', async (action, setting) => {
  const shop = await deployShop('./data:/data', `onDataLeft: ${setting}`);
  if (action === 'start') await shop.run('stack stop shop');
  rmSync(shop.folder, { recursive: true });
  for (let tries = 0; tries < 2; tries++)
    expect((await shop.run(`stack ${action} shop`)).err.includes('DATA_LEFT_BEHIND')).toBe(setting === 'refuse');
  expect(shop.listNotices()).toMatchObject([{ kind: 'vanished', target: '/data' }]);
  await shop.run('stack acknowledge shop');
  expect((await shop.run(`stack ${action} shop`)).code).toBe(0);
  expect(shop.countAlerts()).toBe(1);
});

it('accepts a copy of the folder at a manual start, also after a refusal', async () => {
  const shop = await deployShop('./data:/data', REFUSE);
  const { folder, sim } = shop;
  // Not every file system records creation times.
  const record = sim.deps.state.stack.watchedData.get('shop')!;
  const uses = record.uses.map((use) => ({ ...use, identity: new Date(1_000).toISOString() }));
  sim.deps.state.stack.watchedData.put('shop', { ...record, uses });
  for (const refusals of [0, 1]) {
    await shop.run('stack stop shop');
    renameSync(folder, `${folder}.${refusals}`);
    if (refusals > 0) expect((await shop.run('stack start shop')).code).toBe(1);
    expect(shop.listRunning('shop')).toEqual([]);
    cpSync(`${folder}.${refusals}`, folder, { recursive: true });
    expect((await shop.run('stack start shop')).code).toBe(0);
    expect(shop.listNotices()).toEqual([]);
    expect(shop.countAlerts()).toBe(refusals);
  }
});

it('heals by itself once a folder is back', async () => {
  const shop = await deployShop('./data:/data', REFUSE);
  const inspect = shop.sim.deps.hostFiles.inspect.bind(shop.sim.deps.hostFiles);
  const disk = { createdAtMs: 1_000, isEmpty: false };
  vi.spyOn(shop.sim.deps.hostFiles, 'inspect').mockImplementation(async (path) => {
    const found = await inspect(path);
    return found && path === shop.folder ? { ...found, ...disk } : found;
  });
  shop.down();
  await shop.converge();
  shop.sim.world.stop('shop-db-1');
  Object.assign(disk, { createdAtMs: 2_000, isEmpty: true });
  expect((await shop.run('apply --yes')).code).toBe(1);
  Object.assign(disk, { createdAtMs: 1_000, isEmpty: false });
  await shop.converge();
  expect(shop.listNotices()).toEqual([]);
});

it.each(['warn', 'refuse'])('notices a start without the data disk, until one with it, with %s', async (setting) => {
  const shop = await deployShop('./data:/data', `onDataLeft: ${setting}`);
  const { sim, folder } = shop;
  const { hostFiles } = sim.deps;
  const inspect = hostFiles.inspect.bind(hostFiles);
  const disk = { createdAtMs: 1_000 };
  vi.spyOn(hostFiles, 'inspect').mockImplementation(async (path) => {
    const found = await inspect(path);
    return found && path === folder ? { ...found, ...disk } : found;
  });
  shop.down();
  await shop.converge();
  const walk = hostFiles.walk.bind(hostFiles);
  vi.spyOn(hostFiles, 'walk').mockImplementation(async function* (path) {
    for await (const entry of walk(path))
      yield disk.createdAtMs === 1_000
        ? entry
        : { ...entry, bornAtMs: sim.clock.nowMs(), modifiedAtMs: sim.clock.nowMs() };
  });
  const reboot = async (): Promise<void> => {
    sim.world.stop('shop-db-1');
    await sim.clock.advance(5_000);
    sim.world.start('shop-db-1');
    await shop.run('apply --yes');
  };
  await reboot();
  expect(shop.listNotices()).toEqual([]);
  disk.createdAtMs = 2_000;
  await reboot();
  expect(shop.listNotices()).toMatchObject([{ kind: 'vanished', isUnplanned: setting === 'refuse' }]);
  disk.createdAtMs = 1_000;
  await shop.run('apply --yes');
  expect(shop.listNotices()).toHaveLength(1);
  await reboot();
  expect(shop.listNotices()).toEqual([]);
  expect(shop.countAlerts()).toBe(1);
});

it.each([
  ['reports nothing while its container proves it', false, 0],
  ['only warns if nothing proves it', true, 1],
])('finds a new creation time on the same volume, and %s', async (_name, isDown, alerts) => {
  const shop = await deployShop('one:/data', REFUSE);
  const { volumes } = shop.sim.world.engine;
  volumes.set('shop_one', { ...volumes.get('shop_one')!, createdAt: new Date(1_000).toISOString() });
  if (isDown) shop.down([]);
  shop.sim.source.push(declare('one:/data, two:/more', REFUSE));
  await shop.converge();
  expect(shop.listRunning('shop')).toEqual(['shop']);
  expect(shop.countAlerts()).toBe(alerts);
});

it.each([
  ['needs no acknowledgement', 48, 1, false],
  ['is refused once that backup is old', 48, 26, true],
  ['is refused if the volume was new then', 0, 1, true],
])('the loss of a volume that its backup found empty %s', async (_name, age, hours, isRefused) => {
  const shop = await deployShop('one:/data', REFUSE);
  const passHours = (count: number) => shop.sim.clock.jump(shop.sim.clock.nowMs() + count * 3_600_000);
  passHours(age);
  new SimArchives(shop.sim).volumes.set('shop_one', {});
  expect((await shop.run('backup shop')).code).toBe(0);
  passHours(hours);
  shop.down();
  for (let pass = 0; pass < 2; pass++) await shop.run('apply --yes');
  expect(shop.listNotices()).toMatchObject([{ isUnplanned: isRefused }]);
  passHours(26);
  await shop.run('apply --yes');
  expect(shop.listNotices()).toHaveLength(isRefused ? 1 : 0);
  expect(shop.countAlerts()).toBe(1);
});

it('refuses the loss of a volume that a pass has seen filled since its empty backup', async () => {
  const shop = await deployShop('one:/data', REFUSE);
  const { volumes } = new SimArchives(shop.sim);
  volumes.set('shop_one', {});
  expect((await shop.run('backup shop')).code).toBe(0);
  const findContents = vi.spyOn(shop.sim.deps.payloads!, 'findContents').mockResolvedValue('filled');
  for (let pass = 0; pass < 2; pass++) await shop.run('apply --yes');
  expect(findContents).toHaveBeenCalledTimes(1);
  expect((await shop.run('stack restart shop')).code).toBe(0);
  await shop.run('apply --yes');
  shop.down();
  await shop.run('apply --yes');
  expect(shop.listNotices()).toMatchObject([{ isUnplanned: true }]);
  expect(shop.listRunning('shop')).toEqual([]);
});

it.each([
  ['only warns if it was made while the service was down', 10_000, ['dump.rdb', 'nodes.conf', 'a.pid'], false],
  ['refuses if the service has set up many files in it', 10_000, ['a', 'b', 'c'], true],
  ['refuses also if its subfolder was made with it', 10_000, ['sub/', 'sub/a', 'sub/b', 'sub/c'], true],
  ['refuses if the engine has made it for the start', 300, ['dump.rdb'], true],
  ['refuses if the service has set up its one file at the start', 10_000, ['app.db'], true],
  ['only warns if its one file was saved later', 10_000, ['state.json'], false, { createdAfterMs: 90_000 }],
  [
    'refuses if that file was then changed in place',
    10_000,
    ['app.db'],
    true,
    { createdAfterMs: 90_000, changedAfterMs: 30_000 },
  ],
  ['only warns if a save is nearly as large as its backup', 10_000, ['dump.rdb'], false, { archivedBytes: 150 }],
  ['refuses if a save is far smaller than its backup', 10_000, ['dump.rdb'], true, { archivedBytes: 5_000 }],
])('finds a new folder with only new files, and %s', async (_name, leadMs, names, isUnplanned, ...more) => {
  const { createdAfterMs = 0, changedAfterMs = 0, archivedBytes } = more[0] ?? {};
  const shop = await deployShop('./data:/data', REFUSE);
  if (archivedBytes) {
    new SimArchives(shop.sim).volumes.set(shop.folder, { '.': '', 'dump.rdb': 'keys' });
    const { payloads } = shop.sim.deps;
    const read = payloads.read.bind(payloads);
    vi.spyOn(payloads, 'read').mockImplementation((...input) => {
      const reading = read(...input);
      return { ...reading, done: reading.done.then((facts) => ({ ...facts, contentBytes: archivedBytes })) };
    });
    expect((await shop.run('backup shop')).code).toBe(0);
  }
  const { clock, world, deps } = shop.sim;
  const { hostFiles } = deps;
  const [inspect, walk] = [hostFiles.inspect.bind(hostFiles), hostFiles.walk.bind(hostFiles)];
  world.stop('shop-db-1');
  await clock.advance(60_000);
  world.start('shop-db-1');
  const startedAtMs = clock.nowMs();
  vi.spyOn(hostFiles, 'inspect').mockImplementation(async (path) => {
    const found = await inspect(path);
    return found && path === shop.folder ? { ...found, createdAtMs: startedAtMs - leadMs } : found;
  });
  vi.spyOn(hostFiles, 'walk').mockImplementation(async function* (path) {
    if (path !== shop.folder) return yield* walk(path);
    for (const name of ['', ...names]) {
      const isFolder = name === '' || name.endsWith('/');
      const bornAtMs = startedAtMs + (isFolder ? -leadMs : createdAfterMs);
      const times = { modifiedAtMs: startedAtMs + createdAfterMs + changedAfterMs, bornAtMs, sizeBytes: 100 };
      yield { path: name, kind: isFolder ? 'directory' : 'file', blobId: async () => null, ...times };
    }
  });
  await shop.run('apply --yes');
  expect(shop.listNotices()).toMatchObject([{ kind: 'vanished', isUnplanned }]);
});

it.each([
  ['a container was created with it', 'one:/data', true],
  ['another volume has kept its creation time', 'one:/data, two:/more', false],
])('knows that a volume that it cannot read is new if %s', async (_name, mounts, hasContainer) => {
  const shop = await deployShop(mounts, REFUSE);
  const { watchedData } = shop.sim.deps.state.stack;
  const record = watchedData.get('shop')!;
  await shop.sim.clock.advance(5_000);
  // The heal stands in for `docker compose up`, so Windlass must forget what it has seen of it.
  shop.down(['shop_one']);
  await shop.run('apply shop --without-data --yes');
  watchedData.put('shop', record);
  if (!hasContainer) shop.down([]);
  await shop.run('apply --yes');
  expect(shop.listNotices()).toMatchObject([{ target: '/data', isUnplanned: true }]);
});

it.each([
  ['only warns if it is older than its container, as after a move', 120_000, false],
  ['refuses if it was created with its container', 0, true],
])('finds a new volume with only new files, and %s', async (_name, leadMs, isUnplanned) => {
  const shop = await deployShop('one:/data', REFUSE);
  const { clock, world, deps } = shop.sim;
  new SimArchives(shop.sim).volumes.set('shop_one', {});
  const { watchedData } = deps.state.stack;
  const record = watchedData.get('shop')!;
  const { labels } = world.engine.volumes.get('shop_one')!;
  await clock.advance(5_000);
  shop.down();
  world.engine.addVolume('shop_one', labels);
  await clock.advance(leadMs);
  // The heal stands in for `docker compose up`, so Windlass must forget what it has seen of it.
  await shop.run('apply shop --without-data --yes');
  watchedData.put('shop', record);
  const walk = deps.hostFiles.walk.bind(deps.hostFiles);
  const savedAtMs = clock.nowMs() + 5_000;
  vi.spyOn(deps.hostFiles, 'walk').mockImplementation(async function* (path) {
    if (path !== '/volumes/shop_one') return yield* walk(path);
    for await (const entry of walk(shop.folder)) yield { ...entry, modifiedAtMs: savedAtMs, bornAtMs: savedAtMs };
  });
  await shop.run('apply --yes');
  expect(shop.listNotices()).toMatchObject([{ kind: 'vanished', isUnplanned }]);
});

it('warns of a folder that was emptied in place, and refuses nothing', async () => {
  const shop = await deployShop('./data:/data', REFUSE);
  rmSync(join(shop.folder, 'orders'));
  for (let starts = 0; starts < 2; starts++) {
    shop.down();
    await shop.converge();
    expect((await shop.run('stack restart shop')).code).toBe(0);
    expect(shop.listNotices()).toMatchObject([{ kind: 'vanished', isUnplanned: false }]);
  }
  expect(shop.countAlerts()).toBe(1);
});

it('warns of a folder that was set up afresh in place, but only once if each start does that', async () => {
  const shop = await deployShop('./data:/data', REFUSE);
  const { clock, world, deps } = shop.sim;
  const walk = deps.hostFiles.walk.bind(deps.hostFiles);
  let bornAtMs = 1_000;
  vi.spyOn(deps.hostFiles, 'walk').mockImplementation(async function* (path) {
    for await (const entry of walk(path)) yield { ...entry, bornAtMs };
  });
  for (const isAfresh of [false, true, true]) {
    world.stop('shop-db-1');
    await clock.advance(5_000);
    world.start('shop-db-1');
    if (isAfresh) bornAtMs = clock.nowMs();
    await shop.run('apply --yes');
    expect(shop.countAlerts()).toBe(isAfresh ? 1 : 0);
  }
});

it.each([
  ['only warns if the start before has replaced all files in place', 1_000, false],
  ['refuses if the start before has lost its folder too', 2_000, true],
])('finds another folder with only new files, and %s', async (_name, earlierFolderMs, isUnplanned) => {
  const shop = await deployShop('./data:/data', REFUSE);
  const { clock, world, deps } = shop.sim;
  const { hostFiles } = deps;
  const [inspect, walk] = [hostFiles.inspect.bind(hostFiles), hostFiles.walk.bind(hostFiles)];
  const times = { createdAtMs: 1_000, bornAtMs: 1_000, modifiedAtMs: 1_000 };
  vi.spyOn(hostFiles, 'inspect').mockImplementation(async (path) => {
    const found = await inspect(path);
    return found && path === shop.folder ? { ...found, ...times } : found;
  });
  vi.spyOn(hostFiles, 'walk').mockImplementation(async function* (path) {
    for await (const entry of walk(path)) yield { ...entry, ...times };
  });
  shop.down();
  await shop.converge();
  for (const createdAtMs of [earlierFolderMs, 3_000]) {
    await shop.run('stack acknowledge shop');
    world.stop('shop-db-1');
    await clock.advance(5_000);
    world.start('shop-db-1');
    Object.assign(times, { createdAtMs, bornAtMs: clock.nowMs(), modifiedAtMs: clock.nowMs() });
    await shop.run('apply --yes');
  }
  expect(shop.listNotices()).toMatchObject([{ kind: 'vanished', isUnplanned }]);
});

it('obeys a `refuse` that is newer than the deployed revision', async () => {
  const shop = await deployShop('one:/data', WARN);
  const commit = shop.sim.source.push(declare('one:/data', REFUSE));
  await shop.startController();
  await shop.until(() => shop.getReady('shop')?.revision === commit);
  shop.down();
  await shop.until(() => shop.getReady('shop')?.reason === 'VolumeChanged');
  expect(shop.listRunning('shop')).toEqual([]);
  expect(shop.countAlerts()).toBe(1);
});

it('obeys a `refuse` that is newer than the loss', async () => {
  const shop = await deployShop('one:/data', WARN);
  const files = declare('one:/data', WARN);
  shop.down();
  shop.sim.source.push({ ...files, 'shop/compose.yaml': files['shop/compose.yaml'].replace('busybox', 'missing') });
  await shop.run('apply --yes');
  expect(shop.countAlerts()).toBe(1);
  shop.sim.source.push(declare('one:/data', REFUSE));
  await shop.run('apply --yes');
  expect(shop.listRunning('shop')).toEqual([]);
});

it('still refuses on an observation that is older than the record', async () => {
  const shop = await deployShop('one:/data', REFUSE);
  const { clock, deps } = shop.sim;
  shop.down();
  await shop.run('apply --yes');
  const observe = deps.engine.observe.bind(deps.engine);
  const atMs = clock.nowMs() - 1_000;
  vi.spyOn(deps.engine, 'observe').mockImplementation(async (options) => ({ ...(await observe(options)), atMs }));
  await shop.run('apply --yes');
  expect(shop.listRunning('shop')).toEqual([]);
});

async function loseArchivedVolume() {
  const shop = await deployShop('one:/data', WARN);
  const archives = new SimArchives(shop.sim);
  archives.volumes.set('shop_one', { a: '1', b: '2' });
  const archive = (await shop.run('backup shop')).out.trim();
  shop.down();
  return { shop, archives, archive };
}

it.each(['damaged', 'unlisted'])('keeps an archive that is %s for a while, and then names it', async (trouble) => {
  const { shop, archive } = await loseArchivedVolume();
  const { deps, clock } = shop.sim;
  const list = vi.spyOn(deps.archives!.store, 'list');
  if (trouble === 'damaged') deps.state.archive.damagedAtMs.put(archive, 1);
  else list.mockResolvedValue([]);
  await shop.converge();
  expect(shop.listNotices()).toMatchObject([{ archive: null }]);
  expect([...findArchivesInUse(deps).keys()]).toEqual([archive]);
  list.mockRestore();
  deps.state.archive.damagedAtMs.delete(archive);
  await shop.sim.run(clock.sleep(300_000));
  expect(JSON.parse((await shop.run('backup shop -o json')).out).gaps).toMatchObject([{ kind: 'vanished' }]);
  await shop.startController();
  await shop.until(() => shop.countAlerts() === 2);
  expect(shop.listNotices()).toMatchObject([{ archive }]);
});

it('names the archive of a named volume that an anonymous mount has inherited', async () => {
  const shop = await deployShop('one:/data', WARN);
  new SimArchives(shop.sim).volumes.set('shop_one', { a: '1', b: '2' });
  const archive = (await shop.run('backup shop')).out.trim();
  shop.sim.source.push({ 'shop/compose.yaml': `services:\n  db: { ${IMAGE}, volumes: [/data] }\n` });
  await shop.converge();
  shop.down();
  await shop.converge();
  expect(shop.listNotices()).toMatchObject([{ location: { name: 'shop_one' }, archive }]);
});

it('names an archive that only a replica has', async () => {
  const { shop, archives, archive } = await loseArchivedVolume();
  const backend = shop.sim.deps.archives!;
  const { store } = backend;
  shop.sim.deps.state.archive.replicaEntries.put(`nas/${archive}`, (await store.list())[0]!);
  vi.spyOn(store, 'list').mockResolvedValue([]);
  archives.open({ archives: { ...backend, replicas: [{ name: 'nas', store }] } });
  await shop.converge();
  expect((await shop.run('get shop')).out).toContain(`backups fetch ${archive} --from nas`);
});

it('prunes the last archive from the store and a replica only after the acknowledgement', async () => {
  const shop = await deployShop('one:/data', `${WARN}\nbackup: { keep: { last: 1 } }`);
  const { sim } = shop;
  const disk = new SimArchives(sim);
  const toPlace = (name: string) => ({ kind: 'dir', directory: join(sim.dir, name) }) as const;
  const replicas = [{ name: 'nas', place: toPlace('nas'), keep: { last: 1 } }];
  const options = { place: toPlace('main'), replicas, trustedKeys: [] };
  const archives = openArchiveBackend(sim.deps.settings.stateDir, options, {} as never, sim.deps.state);
  disk.open({ archives });
  const run = async (line: string): Promise<string> => {
    const { code, out, err } = await shop.run(line);
    expect(code, err).toBe(0);
    return out.trim();
  };
  const backUp = async (text: string): Promise<string> => {
    await sim.run(sim.clock.sleep(60_000));
    disk.volumes.set('shop_one', { a: text, b: text });
    const { archive: id } = JSON.parse((await shop.run('backup shop -o json')).out);
    await run('backups replicate');
    return id;
  };
  const expectKept = async (ids: readonly string[]): Promise<void> => {
    await run('backups prune shop --yes');
    await run('backups prune shop --store nas --yes');
    for (const store of [archives.own!, archives.replicas![0]!.store])
      expect((await store.list()).map(({ id }) => id)).toEqual(ids);
  };
  const archive = await backUp('old');
  shop.down();
  await shop.converge();
  await backUp('new');
  const newest = await backUp('newer');
  await expectKept([newest, archive]);
  await run('stack acknowledge shop');
  await expectKept([newest, archive]);
  const whole = await backUp('accepted');
  await expectKept([whole]);
});

it('keeps the last archive, and restores only what is gone', async () => {
  const shop = await deployShop('one:/data, two:/more', REFUSE);
  const { volumes } = new SimArchives(shop.sim);
  volumes.set('shop_one', { a: '1', b: '2' }).set('shop_two', { a: '1', b: '2' });
  const archive = (await shop.run('backup shop')).out.trim();
  volumes.set('shop_one', {});
  expect((await shop.run('backup shop')).code).toBe(0);
  shop.down(['shop_one']);
  expect((await shop.run('apply shop --without-data --yes')).code).toBe(0);
  expect((await shop.run('get shop')).out).toContain(`request restore shop --archive ${archive} --only one `);
  expect([...findArchivesInUse(shop.sim.deps).keys()]).toEqual([archive]);
  await shop.run('stack acknowledge shop');
  expect(findArchivesInUse(shop.sim.deps).size).toBe(0);
});

it.each([
  ['a whole restore', {}, 'old rows'],
  ['a partial restore', { only: ['uploads'] }, 'new rows'],
])('ends with %s, which is not refused', async (_name, fields, rows) => {
  const { world, archive } = await deployPrograms({ 'stack.yaml': `${STACK}${REFUSE}\n` });
  const { sim } = world;
  for (const { id } of sim.world.containersOf('shop')) sim.world.remove(id);
  await world.payloads().removeVolume('shop_uploads', never);
  await windlass(sim, ['apply', '--yes']);
  expect(listDataNotices(sim.deps, 'shop')).toMatchObject([{ archive, isUnplanned: true }]);
  await execute(world, await planWork(world, { archive, ...fields }));
  await windlass(sim, ['apply', '--yes']);
  expect(readData(world)).toMatchObject({ uploads: 'old uploads', rows });
  expect(listDataNotices(sim.deps, 'shop')).toEqual([]);
});

it('outlasts a failed restore, and the restore of an archive that lacks the volume', async () => {
  const { world, archive: older } = await deployPrograms();
  const { sim } = world;
  const compose = COMPOSE.replace('[rows:/rows]', '[rows:/rows, more:/more]').replace('{ rows:', '{ more: {}, rows:');
  await deploy(world, { 'compose.yaml': compose, 'stack.yaml': STACK });
  world.data.set('shop_more', 'orders');
  const { archive } = await sim.run(backup(world.ctx, 'shop', { signal: never }));
  sim.world.remove('shop-db-1');
  await world.payloads().removeVolume('shop_more', never);
  await windlass(sim, ['apply', '--yes']);
  const listVanished = () => listDataNotices(sim.deps, 'shop').filter(({ kind }) => kind === 'vanished');
  const work = await planWork(world, { archive });
  world.process.onMutation = (name) => {
    if (name === 'payloads.write') throw new Fault('PAYLOAD_NO_WAY', 'the disk is full');
  };
  await expect(execute(world, work)).rejects.toThrow('the disk is full');
  expect(listVanished()).toMatchObject([{ archive }]);
  world.process.onMutation = () => {};
  await execute(world, await planWork(world, { archive: older }), 'r2');
  expect(readData(world).rows).toBe('old rows');
  expect(listVanished()).toMatchObject([{ archive }]);
});

it('finds a volume gone from a Swarm worker', async () => {
  const world = new SwarmDataWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  world.fill('w1', 'shop_db', 'orders');
  await world.deploy(declareShop({ db: '{ placement: { constraints: [node.role == worker] } }' }, REFUSE));
  const archive = await world.backUp();
  for (const { ID } of world.swarm.observe().services) await sim.run(sim.deps.swarm.removeService(ID, never));
  world.node(CONFIGURED.w1).world.engine.removeVolume('shop_db');
  expect((await windlass(sim, ['apply', '--yes'])).code).toBe(1);
  expect(listDataNotices(sim.deps, 'shop')).toMatchObject([
    { location: { name: 'shop_db', swarmNode: 'w1' }, archive },
  ]);
  await world.execute({ kind: 'Restore', stack: 'shop', archive });
  expect(world.listVolumes('w1')['shop_db']).toBe('orders');
  expect(listDataNotices(sim.deps, 'shop')).toEqual([]);
});

it.each([
  ['a rename', renameSync, 0],
  ['a copy', (from: string, to: string) => cpSync(from, to, { recursive: true }), 1],
])('calls a backup whole once the mount has followed %s of a vanished folder', async (_, move, notices) => {
  const shop = await deployShop('./data:/data', REFUSE);
  await shop.run('stack stop shop');
  move(shop.folder, join(shop.folder, '../moved'));
  rmSync(shop.folder, { recursive: true, force: true });
  await shop.run('stack start shop');
  expect(shop.listNotices()).toMatchObject([{ kind: 'vanished' }]);
  shop.sim.source.push(declare('./moved:/data', REFUSE));
  await shop.run('resume shop');
  await shop.converge();
  await shop.converge();
  expect(shop.listRunning('shop')).toEqual(['shop']);
  expect(shop.listNotices()).toHaveLength(notices);
  const place = { kind: 'dir', directory: join(shop.sim.dir, 'main') } as const;
  const { settings, state } = shop.sim.deps;
  const archives = openArchiveBackend(settings.stateDir, { place, replicas: [], trustedKeys: [] }, {} as never, state);
  const disk = new SimArchives(shop.sim);
  disk.open({ archives });
  disk.volumes.set(join(shop.folder, '../moved'), { orders: '42' });
  const { code, err } = await shop.run('backup shop');
  expect(code, err).toBe(0);
});
