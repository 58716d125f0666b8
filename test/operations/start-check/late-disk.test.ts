// A container has started before its disk was mounted, and so uses the folder beneath the disk.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { listDataNotices } from '../../../src/operations/storage/vanished-data.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { deployFleet } from '../reconcile/cross-stack-fleet.ts';

async function deployShop({ settings = '', target = '/data' } = {}) {
  const sim = new SimEnvironment();
  const path = join(sim.dir, 'stacks/shop/tree/shop/store');
  mkdirSync(path, { recursive: true });
  writeFileSync(join(path, 'old'), '42');
  const image = 'windlass-test/busybox:1';
  const declare = (version: string) => ({
    'shop/compose.yaml': JSON.stringify({
      services: { app: { image, labels: { version }, volumes: [`./store:${target}`] }, web: { image } },
    }),
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}\n`,
  });
  const fleet = await deployFleet(declare('1'), sim);
  return {
    ...fleet,
    path,
    update: () => sim.source.push(declare('2')),
    cover(files: readonly string[] | null): void {
      sim.world.container('shop-app-1').coveredMounts = [{ path, coveredAt: path, beneath: '/', target, files }];
    },
    isCovered: () => sim.world.container('shop-app-1').coveredMounts !== undefined,
    listNotices: () => listDataNotices(sim.deps, 'shop').map(({ message }) => message),
  };
}

it.each([
  ['has written nothing', '/data', []],
  ['has written only logs', '/var/log/app', ['access']],
  ['has written only a cache', '/app/cache', ['page']],
])('restarts a service on its disk that %s', async (_what, target, files) => {
  const shop = await deployShop({ target });
  shop.cover(files);
  await shop.converge();
  expect(shop.isCovered()).toBe(false);
  expect(shop.getReady('shop')?.status).toBe('True');
  expect(shop.listNotices()).toEqual([]);
});

it.each([
  ['has written files', ['order-7'], 'order-7'],
  ['may have written files', null, 'may have written'],
])('leaves a service running that %s, until the operator accepts that', async (_what, files, named) => {
  const shop = await deployShop();
  shop.cover(files);
  expect(await shop.planStack('shop')).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
  await shop.startController();
  await shop.until(() => shop.getReady('shop')?.reason === 'VolumeChanged');
  expect(shop.listNotices()).toEqual([expect.stringContaining(named)]);

  shop.sim.world.remove('shop-web-1');
  await shop.until(() => shop.sim.world.containersOf('shop').length === 2);
  expect(shop.isCovered()).toBe(true);

  await shop.sim.run(shop.run('reconcile shop --without-data'));
  await shop.until(() => shop.getReady('shop')?.status === 'True');
  expect(shop.isCovered()).toBe(false);
  expect(shop.listNotices()).toEqual([expect.stringContaining(named)]);

  shop.cover(files);
  expect(await shop.planStack('shop')).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
});

it('holds a commit and a manual restart too', async () => {
  const shop = await deployShop();
  shop.cover(['order-7']);
  shop.sim.world.clearCalls();
  expect((await shop.run('stack restart shop')).err).toContain('DATA_LEFT_BEHIND');
  shop.update();
  expect((await shop.run('apply --yes')).code).toBe(1);
  expect(shop.sim.world.mutatingCalls()).toEqual([]);
});

it('ends the hold and the notice once the files are moved away', async () => {
  const shop = await deployShop();
  shop.cover(['order-7']);
  await shop.run('apply --yes');
  expect(shop.listNotices()).toHaveLength(1);
  shop.cover([]);
  await shop.converge();
  expect(shop.isCovered()).toBe(false);
  expect(shop.listNotices()).toEqual([]);
});

it.each([
  ['`onDataLeft: warn`', 'onDataLeft: warn', ['apply --yes']],
  ['a manual stop', '', ['stack stop shop', 'stack start shop']],
  ['a backup', '', ['backup shop']],
])('names the files before %s hides them, until they are acknowledged', async (_what, settings, commands) => {
  const shop = await deployShop({ settings });
  new SimArchives(shop.sim).volumes.set(shop.path, { old: '42' });
  shop.cover(['order-7']);
  for (const command of commands) expect(await shop.run(command)).toMatchObject({ code: 0 });
  expect(shop.isCovered()).toBe(false);
  expect(shop.listNotices()).toEqual([expect.stringContaining('order-7')]);
  await shop.run('stack acknowledge shop');
  expect(shop.listNotices()).toEqual([]);
});

it.each(['warn', 'off'])('is not Ready with `drift: %s`, which restarts nothing', async (drift) => {
  const shop = await deployShop({ settings: `drift: "${drift}"` });
  shop.cover([]);
  await shop.startController();
  await shop.until(() => shop.getReady('shop')?.reason === 'VolumeChanged');
  expect(shop.isCovered()).toBe(true);
});
