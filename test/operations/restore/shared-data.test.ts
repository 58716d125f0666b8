// Tests on the simulator what restores and recoveries do with data that several stacks mount.
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { listSharedFolders } from '../../../src/operations/restore/plan/archived-paths.ts';
import { reviewSharing } from '../../../src/operations/restore/plan/other-owners.ts';
import { removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import { hasOtherOwner } from '../../../src/operations/storage/fleet-mounts.ts';
import { putRetainedData } from '../../../src/state/data-generations.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { planned, run } from './restore-fixture.ts';

it.each([
  ['leaves it to its writer if it has outlived the host', 'newer photos', ['cloud']],
  ['fills it if it is empty, whatever the writer puts there first', '', []],
])('%s', async (_name, contents, owners) => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const compose = 'services: { app: { image: "windlass-test/busybox:1" } }\n';
  world.sim.source.push({ 'cloud/compose.yaml': compose, 'viewer/compose.yaml': compose });
  world.sim.world.engine.addVolume('photos', {});
  world.data.set('photos', contents);
  const volume = { key: 'photos', name: 'photos', external: true, driver: 'local', driverOpts: {}, labels: {} };
  const mount = { service: 'app', target: '/data', type: 'external-volume', source: 'photos' } as const;
  const read = async (target: string, content: Parameters<RestoreWorld['archive']>[1]) => ({
    target,
    manifest: (await readArchive(world.ctx.deps.archives!, await world.archive(target, content))).manifest,
  });
  const cloud = await read('cloud', {
    volumes: {},
    change: { version: 6, mounts: [{ ...mount, status: 'uncovered', reason: 'not-included', detail: '' }] },
  });
  const viewer = await read('viewer', {
    volumes: { photos: 'older photos' },
    change: { version: 6, mounts: [], volumes: [{ ...volume, payload: 'photos' }] },
  });
  const { kept } = await world.sim.run(reviewSharing(world.ctx, viewer, [cloud, viewer], never));
  expect(kept.map(({ stack }) => stack)).toEqual(owners);
});

const mounting = (volume: string): string =>
  `services: { web: { image: "windlass-test/busybox:1", volumes: ["${volume}"] } }`;

it.each([
  ['writes', '', 'old'],
  ['only reads', ':ro', 'new'],
])("a restore of a stack that %s another stack's folder keeps the folder shared", async (_name, mode, contents) => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  world.sim.source.push({
    'stacks/app/compose.yaml': mounting('./data:/data'),
    'stacks/shop/compose.yaml': mounting(`../app/data:/data${mode}`),
  });
  await world.sim.apply();
  const folder = join(world.sim.dir, 'stacks/app/tree/stacks/app/data');
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'content'), 'new');
  const archive = await world.archive('shop', { volumes: {}, folders: { 'stacks/app/data': 'old' } });
  await run(world, await planned(world, { archive }));
  expect(world.readMount('app-web-1', '/data')).toBe(contents);
  expect(world.readMount('shop-web-1', '/data')).toBe(contents);
});

it('a recovery on a new host puts a shared folder back where the other stack looks for it', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  world.sim.source.push({ 'stacks/shop/compose.yaml': mounting('../app/data:/data') });
  const source = '/old/stacks/app/tree/stacks/app/data';
  const mount = { service: 'web', target: '/data', type: 'project-path', source, status: 'captured' } as const;
  const archive = await world.archive('shop', {
    volumes: {},
    folders: { 'stacks/app/data': 'old' },
    change: { version: 6, mounts: [{ ...mount, reason: '', detail: '' }] },
  });
  await run(world, await planned(world, { archive }));
  expect(world.readMount('shop-web-1', '/data')).toBe('old');
  expect(world.sim.world.container('shop-web-1').spec.mounts).toMatchObject([
    { source: join(world.sim.dir, 'stacks/app/tree/stacks/app/data') },
  ]);
});

it.each([
  ['shop@cellar', ['app@cellar']],
  ['shop', ['app']],
  ['copy@cellar', []],
])('a recovery of shop@attic as %s puts its shared folder into the project folders %j', async (target, holders) => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  world.sim.source.push({ 'stacks/shop/compose.yaml': mounting('../app/data:/data') });
  const path = 'stacks/app/data';
  const id = await world.archive('shop', { volumes: {}, folders: { [path]: 'old' } });
  const { manifest } = await readArchive(world.ctx.deps.archives!, id);
  const source = `/old/stacks/app@attic/tree/${path}`;
  const mount = { service: 'web', target: '/data', type: 'project-path', source, status: 'captured' } as const;
  const archived = { ...manifest, stack: 'shop@attic', mounts: [{ ...mount, reason: '', detail: '' }] };
  expect(listSharedFolders(world.ctx.deps, target, archived)).toEqual(
    holders.map((holder) => ({ root: join(world.sim.dir, 'stacks', holder, 'tree'), path })),
  );
});

it.each([
  ['./data:/data', true],
  ['./data:/data:ro', true],
  ['./other:/data', false],
])(
  "a reader leaves another stack's folder to the backups of that stack, if it mounts %s: %s",
  async (volume, isLeft) => {
    const world = new RestoreWorld();
    onTestFinished(() => world.dispose());
    world.sim.source.push({
      'stacks/app/compose.yaml': mounting(volume),
      'stacks/shop/compose.yaml': mounting('../app/data:/data:ro'),
    });
    await world.sim.apply();
    const folder = join(world.sim.dir, 'stacks/app/tree/stacks/app/data');
    expect(hasOtherOwner(world.ctx.deps, { name: 'shop', node: 'local' }, folder)).toBe(isLeft);
  },
);

it('keeps a folder that a restore has replaced while another stack mounts it, even without a container', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const folder = join(world.sim.dir, 'stacks/app/tree/.generation-1/stacks/app/data');
  mkdirSync(folder, { recursive: true });
  world.sim.source.push({
    'stacks/app/compose.yaml': mounting('./data:/data'),
    'stacks/shop/compose.yaml': mounting(`${folder}:/data`),
  });
  await world.sim.apply();
  const { engine, state, store } = world.ctx.deps;
  await world.sim.run(engine.remove(world.sim.world.container('shop-web-1').id, never));
  putRetainedData(state, { kind: 'folder', name: folder, stack: 'app', restore: 'r1', sinceMs: 1, untilMs: 2 });
  expect(await world.sim.run(removeExpiredData(world.ctx, never))).toEqual([]);
  expect(existsSync(folder)).toBe(true);
  store.deleteApplied('shop');
  expect(await world.sim.run(removeExpiredData(world.ctx, never))).toEqual([folder]);
});
