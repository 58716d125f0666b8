// Tests that a restore runs the images that its archive recorded, or refuses before it changes anything.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import type { RestoreRequest } from '../../../src/state/records/restore-plan.ts';
import { faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';

const TAG = 'registry.test/shop:latest';
const declare = (service: string, settings = '') => ({
  'shop/compose.yaml': `services: { web: { ${service}, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`,
  'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}`,
  'shop/Dockerfile': 'FROM windlass-test/busybox:1\n',
});

let world: RestoreWorld;
beforeEach(() => {
  world = new RestoreWorld();
});
afterEach(() => world.dispose());

const runningImage = (stack = 'shop') => world.sim.world.container(`${stack}-web-1`).spec.imageId;

async function deployAndBackUp(files: Record<string, string>) {
  const { sim } = world;
  sim.source.push(files);
  await sim.apply();
  const { archive } = await sim.run(backup(world.ctx, 'shop', { signal: never }));
  return { archive, image: runningImage() };
}

const plan = (request: Omit<RestoreRequest, 'stack'>) =>
  world.sim.run(planRestore(world.ctx, { stack: 'shop', safety: 'none', ...request }, never));

async function planAndRestore(request: Omit<RestoreRequest, 'stack'>): Promise<void> {
  const planned = await plan(request);
  if (planned.kind === 'wait') throw new Error(planned.why);
  await world.sim.run(restore(world.ctx, planned.plan, { signal: never, backup: world.backup }));
}

/** Deploys a newer image under the same tag. */
async function updateImage(): Promise<string> {
  const id = world.sim.world.moveTag(TAG, '2');
  world.sim.source.push(declare(`image: "${TAG}", environment: { A: b }`));
  await world.sim.apply();
  expect(runningImage()).toBe(id);
  return id;
}

const removeImage = (id: string) => world.sim.world.engine.images.delete(id);

describe('a restore', () => {
  it.each(['shop', 'copy'])('runs the archived image as %s after the tag has moved', async (target) => {
    world.sim.world.addImage(TAG);
    const { archive, image } = await deployAndBackUp(declare(`image: "${TAG}"`));
    const newer = await updateImage();
    await planAndRestore({ archive, target });
    expect([runningImage(target), world.sim.deps.store.applied(target)?.images?.['web']?.id]).toEqual([image, image]);
    expect(world.sim.world.engine.imageId(TAG)).toBe(newer);
  });

  it('runs its restore hooks, and no update hooks, if only the image differs', async () => {
    world.sim.world.addImage(TAG);
    const hooks = 'hooks: { pre_update: [{ sleep: 1s }], post_restore: [{ sleep: 1s }] }\n';
    const { archive, image } = await deployAndBackUp(declare(`image: "${TAG}"`, hooks));
    await updateImage();
    await planAndRestore({ archive });
    const run = world.sim.deps.store.runs({ stack: 'shop' }).find(({ operation }) => operation === 'restore');
    expect([runningImage(), run?.hooks?.map(({ phase }) => phase)]).toEqual([image, ['post_restore']]);
  });

  it('returns to the newer image if it fails', async () => {
    world.sim.world.addImage(TAG);
    const { archive } = await deployAndBackUp(declare(`image: "${TAG}"`));
    const newer = await updateImage();
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'));
    await faultOf(planAndRestore({ archive }));
    expect([runningImage(), world.sim.world.container('shop-web-1').state]).toEqual([newer, 'running']);
  });

  it('pulls a pruned image by digest while it is planned', async () => {
    world.sim.world.publish(TAG);
    const { archive, image } = await deployAndBackUp(declare(`image: "${TAG}"`));
    world.sim.world.publish(TAG, '2');
    await updateImage();
    removeImage(image);
    world.sim.world.failNext('pull', new Fault('IMAGE_PULL_FAILED', 'the registry is down'));
    expect(await faultOf(plan({ archive }))).toMatchObject({ code: 'IMAGE_MISSING', data: { service: 'web' } });
    await plan({ archive });
    expect(world.sim.world.engine.images.has(image)).toBe(true);
    await planAndRestore({ archive });
    expect(runningImage()).toBe(image);
  });

  it('refuses if a local image is gone, unless it asks for the current images', async () => {
    world.sim.world.addImage(TAG);
    const { archive, image } = await deployAndBackUp(declare(`image: "${TAG}"`));
    const newer = await updateImage();
    removeImage(image);
    world.sim.world.clearCalls();
    expect(await faultOf(plan({ archive }))).toMatchObject({ code: 'IMAGE_MISSING', data: { image } });
    expect(world.sim.world.mutatingCalls()).toEqual([]);
    await planAndRestore({ archive, images: 'current' });
    expect(runningImage()).toBe(newer);
  });

  it.each(['addImage', 'publish'] as const)(
    'takes the image of the tag if the deployed one is lost too, after %s',
    async (provide) => {
      world.sim.world[provide](TAG);
      const { archive, image } = await deployAndBackUp(declare(`image: "${TAG}"`));
      const newer = world.sim.world.moveTag(TAG, '2');
      world.sim.world.remove('shop-web-1');
      removeImage(image);
      world.sim.world.failNext('pull', new Fault('IMAGE_PULL_FAILED', 'the registry is down'));
      await planAndRestore({ archive, images: 'current' });
      expect(runningImage()).toBe(newer);
    },
  );

  async function loseTag(from: string, to: string) {
    world.sim.world.addImage(from);
    world.sim.world.addImage(to);
    const { archive, image } = await deployAndBackUp(declare(`image: "${from}"`));
    world.sim.source.push(declare(`image: "${to}"`));
    await world.sim.apply();
    removeImage(image);
    return { archive, images: 'current' } as const;
  }

  it('keeps the deployed image if the archived tag cannot be had', async () => {
    const request = await loseTag(TAG, 'registry.test/shop:2');
    const deployed = runningImage();
    expect(await plan(request)).toMatchObject({ plan: { made: { keptImages: [{ service: 'web' }] } } });
    await planAndRestore(request);
    expect(runningImage()).toBe(deployed);
  });

  it('prefers an archived tag that can be pulled to the deployed image', async () => {
    const request = await loseTag(TAG, 'registry.test/shop:2');
    const deployed = runningImage();
    world.sim.world.publish(TAG, '3');
    await planAndRestore(request);
    expect(runningImage()).not.toBe(deployed);
  });

  it('refuses to keep another major version of a database', async () => {
    const request = await loseTag('registry.test/mongo:6', 'registry.test/mongo:7');
    expect(await faultOf(plan(request))).toMatchObject({ code: 'USAGE', data: { from: 6, to: 7 } });
  });

  it('follows the tag if an archive of an earlier version names a local image that is gone', async () => {
    world.sim.world.addImage(TAG);
    const backedUp = await deployAndBackUp(declare(`image: "${TAG}"`));
    const { images } = (await readArchive(world.sim.deps.archives!, backedUp.archive)).manifest;
    const archive = await world.archive('shop', { volumes: { data: 'old' }, change: { images } });
    const newer = await updateImage();
    removeImage(backedUp.image);
    await planAndRestore({ archive });
    expect(runningImage()).toBe(newer);
  });

  it('runs the image that an overridden variable selects', async () => {
    const files = declare(`image: "windlass-test/web:\${V}"`, 'vars: { V: 1 }\n');
    const { archive } = await deployAndBackUp(files);
    await planAndRestore({ archive, vars: { V: 2 } });
    expect(runningImage()).toBe(world.sim.world.engine.imageId('windlass-test/web:2'));
  });

  it('runs the archived build under another name, and builds again only on request', async () => {
    const { archive, image } = await deployAndBackUp(declare('build: .'));
    await planAndRestore({ archive, target: 'copy' });
    expect(runningImage('copy')).toBe(image);
    for (const stack of ['shop', 'copy']) world.sim.world.remove(`${stack}-web-1`);
    world.sim.world.untag('shop-web');
    removeImage(image);
    expect(await faultOf(plan({ archive }))).toMatchObject({ code: 'IMAGE_MISSING', data: { image } });
    await planAndRestore({ archive, images: 'current' });
    expect(world.sim.world.container('shop-web-1').state).toBe('running');
  });
});
