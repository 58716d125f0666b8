// Tests on the simulator what a recovery on a new controller does with a volume that only its reader has archived.
import { expect, it, onTestFinished } from 'vitest';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { reviewSharing } from '../../../src/operations/restore/plan/other-owners.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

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
