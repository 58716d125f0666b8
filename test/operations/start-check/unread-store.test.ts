// A first install waits while the main store cannot tell whether it has archives of the stack.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, type MockInstance, onTestFinished, vi } from 'vitest';
import { openArchiveBackend } from '../../../src/bootstrap/archives.ts';
import { withRecordedListing } from '../../../src/bootstrap/replica-listing.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { ArchiveStore, ArchiveStoreEntry } from '../../../src/ports/archive-store.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { declare, READY } from '../../controller/node-fleet.ts';
import { NotifyFleet } from '../../controller/notifications/notify-fleet.ts';
import { RestoreWorld } from '../../sim/restore-world.ts';

const HELD = 'DATA_MAY_BE_IN_ARCHIVE';
const LOCATION = 's3://backups/main';
const OUTAGE = new Fault('ARCHIVE_UNREACHABLE', 'no route');
const IMAGE = 'windlass-test/busybox:1';
const VOLUMES = { rows: {}, media: {}, cache: {} };

const declareShop = (volumes: readonly string[] = ['rows:/rows'], image = IMAGE): Record<string, string | null> => ({
  ...declare('shop', '', JSON.stringify({ services: { app: { image, volumes } }, volumes: VOLUMES })),
  'stacks/shop/app.conf': 'port = 1',
});

let world: RestoreWorld;
let list: MockInstance<ArchiveStore['list']>;
beforeEach(() => {
  world = new RestoreWorld();
  for (const image of ['postgres:17', 'redis:8']) world.sim.world.addImage(image);
  Object.assign(world.sim.deps.archives!, { location: LOCATION });
  list = vi.spyOn(world.archives, 'list');
  world.sim.source.push(declareShop());
});
afterEach(() => world.dispose());

const run = (line: string) => windlass(world.sim, line.split(' '));

async function findHold(): Promise<Fault | undefined> {
  const [evaluation] = await world.sim.run(world.sim.evaluate());
  expect(evaluation?.kind).toMatch(/^(?:evaluated|refused)$/);
  return evaluation?.kind === 'refused' ? evaluation.fault : undefined;
}

function fill(key: string): void {
  const labels = { 'com.docker.compose.project': 'shop', 'com.docker.compose.volume': key };
  world.sim.world.engine.addVolume(`shop_${key}`, labels);
  world.data.set(`shop_${key}`, 'data');
}

describe('while the store is down', () => {
  beforeEach(() => void list.mockRejectedValue(OUTAGE));

  it('the hold names the store, and `--without-data` ends it', async () => {
    const hold = await findHold();
    expect(hold?.code).toBe(HELD);
    expect(hold?.message).toContain(LOCATION);
    expect(hold?.data['cure']).toContain(OUTAGE.message);
    expect((await run('apply --yes')).code).toBe(1);
    expect(world.sim.world.containersOf('shop')).toEqual([]);
    expect((await run('reconcile shop --without-data')).code).toBe(0);
    expect(world.sim.world.containersOf('shop')).toHaveLength(1);
  });

  it.each([
    ['a folder', ['./data:/data'], IMAGE, HELD],
    ['the volume of a database image', [], 'postgres:17', HELD],
    ['no storage', [], IMAGE, undefined],
    ['a cache', ['cache:/cache'], IMAGE, undefined],
    ['a Redis without a mount', [], 'redis:8', undefined],
    ['a read-only volume', ['rows:/rows:ro'], IMAGE, undefined],
    ['a file from git', ['./app.conf:/etc/app.conf'], IMAGE, undefined],
  ])('a stack with %s is judged', async (_name, volumes, image, code) => {
    world.sim.source.push(declareShop(volumes, image));
    expect((await findHold())?.code).toBe(code);
  });

  it('a stack is held until all its volumes have data', async () => {
    world.sim.source.push(declareShop(['rows:/rows', 'media:/media', 'cache:/cache']));
    fill('media');
    expect((await findHold())?.code).toBe(HELD);
    fill('rows');
    expect(await findHold()).toBeUndefined();
  });

  it('a deployed stack is healed and gets a new volume', async () => {
    expect((await run('apply shop --without-data --yes')).code).toBe(0);
    world.sim.world.remove('shop-app-1');
    expect((await run('apply --yes')).code).toBe(0);
    world.sim.source.push(declareShop(['rows:/rows', 'media:/media']));
    expect((await run('apply --yes')).code).toBe(0);
  });
});

it('holds the stack for its archives once the store is back', async () => {
  await world.archive('shop', { volumes: { rows: 'orders' } });
  list.mockRejectedValueOnce(OUTAGE);
  expect((await findHold())?.code).toBe(HELD);
  await world.sim.clock.advance(10_000);
  expect((await findHold())?.code).toBe('DATA_IN_ARCHIVE');
});

it('waits for a slow store only once, and uses its late answer', async () => {
  const { clock } = world.sim;
  const answer = Promise.withResolvers<readonly ArchiveStoreEntry[]>();
  list.mockReturnValue(answer.promise);
  expect((await findHold())?.code).toBe(HELD);
  await clock.advance(600_000);
  const startMs = clock.nowMs();
  expect((await findHold())?.code).toBe(HELD);
  expect(clock.nowMs() - startMs).toBeLessThan(1_000);
  answer.resolve([]);
  expect(await findHold()).toBeUndefined();
  expect(list).toHaveBeenCalledTimes(1);
});

it.each([
  ['ARCHIVE_FAILED', HELD],
  ['ARCHIVE_TOO_NEW', HELD],
  ['ARCHIVE_DAMAGED', undefined],
])('judges a store with a manifest that fails with %s', async (code, hold) => {
  list.mockResolvedValue([{ kind: 'damaged', id: 'a', code, why: 'it cannot be read' }]);
  expect((await findHold())?.code).toBe(hold);
});

it.each([
  ['is a link to a missing disk', 'link', HELD],
  ['is beneath such a link', 'link/archives', HELD],
  ['does not exist yet', 'new/archives', undefined],
])('judges a store whose folder %s', async (_name, path, code) => {
  const root = mkdtempSync(join(tmpdir(), 'wlt-store-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  symlinkSync(join(root, 'disk'), join(root, 'link'));
  const { deps, clock } = world.sim;
  const place = { kind: 'dir', directory: join(root, path) } as const;
  Object.assign(deps.archives!, openArchiveBackend(deps.settings.stateDir, { place }, {} as never, deps.state));
  const hold = await findHold();
  expect(hold?.code).toBe(code);
  if (hold) expect(hold.data['cure']).toContain(`${join(root, 'link')} is a link`);
  mkdirSync(join(root, 'disk'));
  await clock.advance(10_000);
  expect(await findHold()).toBeUndefined();
});

describe('an earlier listing', () => {
  async function listBeforeOutage(location = LOCATION): Promise<void> {
    await withRecordedListing(world.archives, world.sim.deps.state, { location }).list();
    world.restart();
    Object.assign(world.sim.deps.archives!, { location: LOCATION });
    list.mockRejectedValue(OUTAGE);
  }

  it('lets a stack in that had no archive', async () => {
    list.mockResolvedValue([{ kind: 'archive', id: 'a', stack: 'blog' } as ArchiveStoreEntry]);
    await listBeforeOutage();
    expect((await run('apply --yes')).code).toBe(0);
  });

  it('does not let a stack in that had one', async () => {
    await world.archive('shop', { volumes: { rows: 'orders' } });
    await listBeforeOutage();
    expect((await findHold())?.code).toBe(HELD);
  });

  it('does not let a stack in whose archive was imported afterwards', async () => {
    const { bytes } = await world.archives.manifest(await world.archive('shop', { volumes: { rows: 'orders' } }));
    list.mockResolvedValue([]);
    await listBeforeOutage();
    await withRecordedListing(world.archives, world.sim.deps.state, { location: LOCATION }).putManifest(
      bytes,
      'signed\n',
    );
    expect((await findHold())?.code).toBe(HELD);
  });

  it('does not count for another location', async () => {
    await listBeforeOutage('/mnt/former');
    expect((await findHold())?.code).toBe(HELD);
  });

  it('does not count if a manifest could not be read', async () => {
    list.mockResolvedValue([{ kind: 'damaged', id: 'a', code: 'ARCHIVE_KEY_WRONG', why: 'it is locked' }]);
    await listBeforeOutage();
    expect((await findHold())?.code).toBe(HELD);
  });
});

it('is announced once, delays no other stack, and is installed by itself after the outage', async () => {
  const fleet = new NotifyFleet();
  onTestFinished(() => fleet.dispose());
  const receiver = fleet.addReceiver('ops', { levels: ['warning', 'error'] });
  Object.assign(fleet.sim.deps, { archives: world.sim.deps.archives });
  list.mockRejectedValue(OUTAGE);
  fleet.push({ ...declareShop(), ...declare('blog', '') });
  await fleet.start();
  await fleet.until({ shop: 'False Failed', blog: READY });
  await fleet.wait(60_000);
  const alerts = receiver.delivered.filter(({ stack }) => stack === 'shop');
  expect(alerts).toHaveLength(1);
  expect(alerts[0]?.message).toContain('windlass reconcile shop --without-data');
  list.mockResolvedValue([]);
  await fleet.wait(120_000);
  await fleet.until({ shop: READY, blog: READY });
});
