// Which of the images that Windlass built are removed, and which are used again.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { removeUnusedImages } from '../../../src/operations/images/collect-images.ts';
import { recordRollback } from '../../app/record-rollback.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

let world: RestoreWorld;
beforeEach(() => {
  world = new RestoreWorld();
});
afterEach(() => world.dispose());

const isPresent = (id: string): boolean => world.sim.world.engine.images.has(id);
const readRunningImage = (): string => world.sim.world.containersOf('shop')[0]?.spec.imageId ?? '';

async function apply(): Promise<string> {
  const { sim, ctx } = world;
  const { failures } = await sim.run(applyPlan(ctx, await createPlan(ctx), { trigger: 'test', prune: false }));
  expect([...failures]).toEqual([]);
  return readRunningImage();
}

function build(version: number, more = ''): Promise<string> {
  world.sim.source.push({
    'stacks/shop/compose.yaml': `services:\n  web: { build: ., restart: always${more} }\n`,
    'stacks/shop/Dockerfile': `FROM windlass-test/web:1\nLABEL version=${version}\n`,
  });
  return apply();
}

it('keeps the deployed and the previous build, and images that only inherited the labels', async () => {
  const { engine } = world.sim.world;
  const first = await build(1);
  engine.addImage({ ...engine.images.get(first)!, id: 'sha256:child' }, null);
  const later = [await build(2), await build(3), await build(4)];
  expect([first, ...later, 'sha256:child'].map(isPresent)).toEqual([false, false, true, true, true]);
});

it('removes an old build with its own tag, but not one that was given another', async () => {
  const { engine } = world.sim.world;
  const ids = [await build(1, ', image: "shop:1"'), await build(2, ', image: "shop:2"')];
  engine.addImage(engine.images.get(ids[1]!)!, 'keep:me');
  for (const version of [3, 4]) await build(version, `, image: "shop:${version}"`);
  expect(ids.map(isPresent)).toEqual([false, true]);
});

it('keeps a build until the archive that needs it is removed', async () => {
  const first = await build(1);
  const archive = await world.archive('shop', {
    volumes: {},
    change: { images: [{ service: 'web', reference: 'shop-web', digest: null, imageId: first }] },
  });
  for (const version of [2, 3]) await build(version);
  expect(isPresent(first)).toBe(true);
  await world.archives.remove(archive);
  await removeUnusedImages(world.ctx, never, () => {});
  expect(isPresent(first)).toBe(false);
});

it('rolls back to the previous build without moving the tag back', async () => {
  const [first, second] = [await build(1), await build(2)];
  await recordRollback(world.ctx, 'shop', undefined);
  expect([await apply(), world.sim.world.engine.imageId('shop-web')]).toEqual([first, second]);
  expect((await createPlan(world.ctx)).work).toEqual([]);
});

it('builds again only when a new container needs an image that the engine deleted under a running one', async () => {
  const { engine } = world.sim.world;
  const first = await build(1, ', scale: 2');
  world.sim.world.moveTag('shop-web', 'another revision');
  engine.images.delete(first);
  expect((await createPlan(world.ctx)).work).toEqual([]);
  world.sim.world.remove('shop-web-2');
  await apply();
  expect(world.sim.world.containersOf('shop').map(({ spec }) => spec.imageId)).toEqual([first, first]);
});

it('builds a pruned image again to heal its service', async () => {
  const { engine } = world.sim.world;
  const first = await build(1);
  for (const container of world.sim.world.containersOf('shop')) engine.remove(container);
  engine.untag('shop-web');
  engine.images.delete(first);
  await world.sim.apply();
  expect(isPresent(readRunningImage())).toBe(true);
});
