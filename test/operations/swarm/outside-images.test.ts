// What a heal does after `docker service update --image`, on the simulated Swarm.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { declareShop, pinTo, SwarmDataWorld } from '../../sim/swarm-data-world.ts';

const FILES = declareShop({ db: pinTo('w1') });
const withCompose = (from: string, to: string): Record<string, string> => ({
  ...FILES,
  'shop/compose.yaml': FILES['shop/compose.yaml']!.replace(from, to),
});

let world: SwarmDataWorld;
beforeEach(() => {
  world = new SwarmDataWorld();
  world.sim.world.addImage('web:2');
});
afterEach(() => world.dispose());

const readImage = () => world.swarm.service('shop_db').Spec.TaskTemplate.ContainerSpec.Image;

async function updateByHand(): Promise<void> {
  world.swarm.updateService('shop_db', (spec) => ({
    ...spec,
    TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, Image: 'web:2' } },
  }));
  await world.sim.run(world.sim.clock.sleep(60_000));
}

it('leaves another tag on a service with data, until a commit names that tag', async () => {
  await world.deploy(FILES);
  await updateByHand();
  expect(await world.sim.evaluate()).toMatchObject([{ kind: 'refused', fault: { code: 'IMAGE_REPLACED' } }]);
  expect(readImage()).toBe('web:2');
  await world.deploy(withCompose('web:1', 'web:2'));
  expect(world.sim.deps.store.applied('shop')?.desired.services[0]?.image).toBe('web:2');
});

it('heals a service without data', async () => {
  const files = withCompose(' volumes: ["db:/data"],', '');
  await world.deploy(files);
  await updateByHand();
  await world.deploy(files);
  expect(readImage()).toBe('web:1');
});
