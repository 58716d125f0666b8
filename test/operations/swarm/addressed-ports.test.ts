// Tests that Swarm opens no new port whose Compose file names one address, and keeps the stacks that have one working.
import { expect, it, onTestFinished } from 'vitest';
import { checkStacks } from '../../../src/app/system/doctor/stack-checks.ts';
import { SwarmDataWorld } from '../../sim/swarm-data-world.ts';

const declareShop = (ports: readonly string[], version = '1') => ({
  'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\n',
  'stacks/shop/compose.yaml': `services:
  db:
    image: "web:1"
    ports: ${JSON.stringify(ports)}
    environment: { VERSION: "${version}" }
    volumes: ["db:/data"]
    deploy: { labels: { traefik.enable: "true" }, placement: { constraints: ["node.hostname==w1"] } }
volumes: { db: {} }
networks: { default: { name: front } }
`,
});

function createWorld(): SwarmDataWorld {
  const world = new SwarmDataWorld();
  onTestFinished(() => world.dispose());
  return world;
}

/** Returns the codes of the errors that make the commit invalid. */
async function listErrors(world: SwarmDataWorld, ports: readonly string[], version?: string): Promise<string[]> {
  world.sim.source.push(declareShop(ports, version));
  const snapshot = await world.ctx.reader.read(await world.sim.source.fetch());
  const index = await world.ctx.observer.observeFor(snapshot.fleet.stacks.get('shop')!);
  const result = await world.sim.run(world.ctx.evaluator.evaluateStack('shop', snapshot, index));
  return result.kind === 'invalid' ? result.diagnostics.map(({ code }) => code) : [];
}

it('refuses a new port with an address, and an address for an open port', async () => {
  const world = createWorld();
  expect(await listErrors(world, ['127.0.0.1:8080:80'])).toEqual(['SWARM_KEY_UNSUPPORTED']);
  expect(await listErrors(world, ['0.0.0.0:8080:80'])).toEqual([]);
  await world.deploy(declareShop(['8080:80']));
  expect(await listErrors(world, ['127.0.0.1:8080:80'])).toEqual(['SWARM_KEY_UNSUPPORTED']);
});

it('updates and restores a stack that an older release deployed with such a port, and alerts once', async () => {
  const world = createWorld();
  await world.deploy(declareShop(['8080:80']));
  const { store } = world.ctx.deps;
  const applied = store.applied('shop')!;
  const { addressedPorts: _ports, ...swarm } = applied.desired.swarm!;
  store.putApplied({ ...applied, desired: { ...applied.desired, swarm } });
  for (const version of ['2', '3']) await world.deploy(declareShop(['127.0.0.1:8080:80'], version));
  expect(await listErrors(world, ['127.0.0.1:8080:80', '127.0.0.1:8082:82'])).toEqual(['SWARM_KEY_UNSUPPORTED']);
  expect(await world.sim.run(checkStacks(world.ctx))).toMatchObject([{ check: 'ports', ok: true, warning: true }]);
  world.fill('w1', 'shop_db', 'old');
  const restore = { kind: 'Restore', stack: 'shop', archive: await world.backUp() };
  await world.execute(restore);
  expect(store.events({ stack: 'shop', limit: 100 }).filter(({ reason }) => reason === 'PortExposed')).toHaveLength(1);

  const copy = { ...restore, target: 'copy', isolated: true };
  expect(await world.plan({ ...copy, ports: { db: ['8081'] } })).toMatchObject({ kind: 'wait' });
  expect(await world.plan({ ...copy, ports: { db: ['8081:80'] } })).toMatchObject({ kind: 'plan' });
});

it('gives a copy its port, but neither the routing labels nor the network of its original', async () => {
  const world = createWorld();
  await world.deploy(declareShop(['8080:80']));
  world.fill('w1', 'shop_db', 'old');
  const archive = await world.backUp();
  await world.execute({
    kind: 'Restore',
    stack: 'shop',
    target: 'copy',
    archive,
    ports: { db: ['8081'] },
    isolated: true,
  });
  const { Spec } = world.swarm.service('copy_db');
  expect(Spec.Labels?.['traefik.enable']).toBeUndefined();
  expect(Spec.EndpointSpec?.Ports?.map(({ PublishedPort }) => PublishedPort)).toEqual([8081]);
  expect(world.ctx.deps.store.applied('copy')?.desired.networks.map(({ name }) => name)).toEqual(['copy_front']);
});
