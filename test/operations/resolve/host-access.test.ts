// A restore rewrites the model of a confined stack, which must not count as access to the host.
import { expect, it, onTestFinished } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const NAME = 'a'.repeat(64);

async function resolveShop(project: object) {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  Object.assign(sim.deps.settings, { hostAccess: { allow: [], controllerPaths: [], helperImages: [] } });
  const anonymous = [{ service: 'web', target: '/cache', name: NAME }];
  sim.source.push({ 'shop/compose.yaml': JSON.stringify(project) });
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  Object.assign(sim.source, { variant: () => ({ private: { anonymous } }) });
  return sim.ctx.resolver.resolve(snapshot.fleet.stacks.get('shop')!, snapshot);
}

const web = (...volumes: string[]) => ({ web: { image: 'windlass-test/busybox:1', volumes } });

it('accepts the name that a restore gives to an anonymous volume, and no other', async () => {
  const { desired } = await resolveShop({ services: web('/cache') });
  expect(desired.volumes.map(({ name }) => name)).toEqual([NAME]);
  await expect(
    resolveShop({ services: web('/cache', 'other:/other'), volumes: { other: { name: 'b'.repeat(64) } } }),
  ).rejects.toMatchObject({ diagnostics: [{ code: 'HOST_ACCESS_REFUSED' }] });
});
