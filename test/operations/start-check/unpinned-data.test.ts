// Windlass never makes Swarm start a service on another node than that of its local volume.
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { listConstraints } from '../../../src/core/swarm/constraints.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SwarmDataWorld } from '../../sim/swarm-data-world.ts';

const WORKER = 'node.role==worker';
const FREE = { placement: { constraints: [WORKER] } };
const PINNED = { placement: { constraints: [WORKER, 'node.hostname == w1'] } };
const UPDATE = { environment: { VERSION: '2' } };
const NFS = { driver_opts: { type: 'nfs', o: 'addr=nas', device: ':/shop' } };

interface Shop {
  readonly db?: object;
  readonly web?: object;
  readonly volume?: object;
  readonly settings?: string;
}

let world: SwarmDataWorld;
beforeEach(() => {
  world = new SwarmDataWorld();
});
afterEach(() => world.dispose());

const run = (line: string) => windlass(world.sim, line.split(' '));
const listPins = (): readonly string[] => listConstraints(world.swarm.service('shop_db').Spec);
const listTaskIds = (): readonly string[] => world.swarm.liveTasks('shop_db').map(({ ID }) => ID);
const listLeftBehind = async (): Promise<unknown> => JSON.parse((await run('get -o json')).out)[0].leftBehind ?? [];

function push({ db, web, volume = {}, settings = '' }: Shop = {}): void {
  const services = {
    db: { image: 'web:1', volumes: ['db:/data'], deploy: FREE, ...db },
    web: { image: 'web:1', ...web },
  };
  world.sim.source.push({
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\n${settings}`,
    'shop/compose.yaml': JSON.stringify({ services, volumes: { db: volume, cache: {} } }),
  });
}

async function deploy(shop?: Shop): Promise<void> {
  push(shop);
  expect(await run('apply --yes')).toMatchObject({ code: 0 });
}

/** Leaves the data on w1, while the scheduler prefers w2. */
async function install(shop?: Shop, data = 'orders'): Promise<void> {
  await deploy(shop);
  world.fill('w1', 'shop_db', data);
  world.swarm.nodes.reverse();
}

async function findHold(): Promise<Fault | undefined> {
  const [evaluation] = await world.sim.run(world.sim.evaluate());
  expect(evaluation?.kind).toMatch(/^(?:evaluated|refused)$/);
  return evaluation?.kind === 'refused' ? evaluation.fault : undefined;
}

function expectKept(): void {
  expect(world.listHosts('shop_db')).toEqual(['w1']);
  expect(listPins()).toEqual([WORKER]);
}

function setAvailability(host: string, Availability: 'active' | 'pause' | 'drain'): void {
  const node = world.swarm.nodes.find(({ ID }) => ID === `node-${host}`)!;
  node.Spec = { ...node.Spec, Availability };
}

describe('an update of a running service', () => {
  it('is held until the commit has the constraint that the hold names', async () => {
    await install();
    const tasks = listTaskIds();
    push({ db: UPDATE });
    const hold = await findHold();
    expect(hold?.code).toBe('DATA_LEFT_BEHIND');
    expect(hold?.data['cure']).toContain('node.hostname == w1');
    expect((await run('apply --yes')).code).toBe(1);
    expect(listTaskIds()).toEqual(tasks);
    await deploy({ db: { ...UPDATE, deploy: PINNED } });
    expect(world.listHosts('shop_db')).toEqual(['w1']);
  });

  it('is held if the node cannot be looked into', async () => {
    world.dispose();
    world = new SwarmDataWorld([]);
    await deploy();
    push({ db: UPDATE });
    expect((await findHold())?.code).toBe('DATA_LEFT_BEHIND');
  });

  it('is held if it also removes the constraint', async () => {
    await install({ db: { deploy: PINNED } });
    push({ db: UPDATE });
    expect((await findHold())?.code).toBe('DATA_LEFT_BEHIND');
  });

  it('is held if it takes over the volume of a service on another node', async () => {
    await install({ db: { deploy: PINNED } });
    push({ db: { deploy: PINNED }, web: { volumes: ['db:/data'] } });
    expect((await findHold())?.data['cure']).toContain('node.hostname == w1');
  });

  it('stays on its node once it is accepted', async () => {
    await install();
    push({ db: UPDATE });
    expect((await run('reconcile shop --without-data')).code).toBe(0);
    expectKept();
  });

  it.each<[string, Shop]>([
    ['a cache', { db: { volumes: ['cache:/cache'] } }],
    ['a read-only volume', { db: { volumes: ['db:/data:ro'] } }],
    ['a network share', { volume: NFS }],
    ['the volume of a plugin', { volume: { driver: 'rexray' } }],
    ['a folder behind its volume', { volume: { driver_opts: { type: 'none', o: 'bind', device: '/mnt/gluster' } } }],
    ['several replicas', { db: { deploy: { ...FREE, replicas: 2 } } }],
    ['the global mode', { db: { deploy: { ...FREE, mode: 'global' } } }],
    ['`onDataLeft: warn`', { settings: 'onDataLeft: warn' }],
  ])('is not held with %s', async (_name, shop) => {
    // A node that is not configured may have data in any volume.
    world.dispose();
    world = new SwarmDataWorld([]);
    await deploy(shop);
    push({ ...shop, db: { ...shop.db, ...UPDATE } });
    expect(await findHold()).toBeUndefined();
  });

  it.each([
    ['a share', NFS.driver_opts, undefined],
    ['local', {}, 'DATA_LEFT_BEHIND'],
  ])('is judged by what the node knows of an external volume that is %s', async (_name, options, code) => {
    const volume = { external: true, name: 'shop_db' };
    await install({ volume });
    world.driverOpts.set(world.node('w2').world.engine.volumes.get('shop_db')!, options);
    push({ volume, db: UPDATE });
    expect((await findHold())?.code).toBe(code);
  });

  it('is not held if the volume is empty', async () => {
    await install({}, '');
    await deploy({ db: UPDATE });
  });

  it('is not held if no other node takes tasks', async () => {
    await install();
    setAvailability('w2', 'drain');
    await deploy({ db: UPDATE });
    expectKept();
  });
});

describe('an update that Swarm rolls back', () => {
  const ROLLBACK = { update_config: { failure_action: 'rollback' } };
  const CRASHING = { command: ['false'], deploy: { ...PINNED, ...ROLLBACK } };

  it('stays on its node if the same commit adds the constraint', async () => {
    await install({ db: { deploy: { ...FREE, ...ROLLBACK } } });
    push({ db: CRASHING });
    const { out, err } = await run('apply --yes');
    expect(out + err).toContain('UPDATE_ROLLED_BACK');
    expect(world.listHosts('shop_db')).toEqual(['w1']);
    expect(await listLeftBehind()).toEqual([]);
    const tasks = listTaskIds();
    await deploy({ db: { deploy: { ...FREE, ...ROLLBACK } } });
    expect(listTaskIds()).toEqual(tasks);
    expectKept();
  });

  it('stays on its node if the deploy was interrupted after it sent the constraint', async () => {
    await install();
    const tasks = listTaskIds();
    const { swarm } = world.sim.deps;
    const update = swarm.updateService.bind(swarm);
    const spy = vi.spyOn(swarm, 'updateService');
    spy.mockImplementationOnce(update).mockRejectedValue(new Fault('ENGINE_UNREACHABLE', 'the manager is gone'));
    push({ db: CRASHING });
    expect((await run('apply --yes')).code).not.toBe(0);
    expect(listPins()).toEqual(PINNED.placement.constraints);
    expect(listTaskIds()).toEqual(tasks);
    spy.mockRestore();
    const { out, err } = await run('apply --yes');
    expect(out + err).toContain('UPDATE_ROLLED_BACK');
    expect(world.listHosts('shop_db')).toEqual(['w1']);
  });

  it('names the data that it has left behind, until that is acknowledged', async () => {
    const settings = 'onDataLeft: warn';
    await install({ settings });
    push({ settings, db: { ...CRASHING, deploy: { ...FREE, ...ROLLBACK } } });
    const { out, err } = await run('apply --yes');
    expect(out + err).toContain('volume shop_db');
    expect(out + err).toContain('UPDATE_ROLLED_BACK');
    expect(world.listHosts('shop_db')).toEqual(['w2']);
    expect(await listLeftBehind()).toMatchObject([{ location: { name: 'shop_db', swarmNode: 'w1' } }]);
    await run('stack acknowledge shop');
    expect(await listLeftBehind()).toEqual([]);
  });
});

it.each<[string, Shop]>([
  ['nothing', {}],
  ['another service', { web: UPDATE }],
  ['the labels of the service', { db: { deploy: { ...FREE, labels: { team: 'shop' } } } }],
  ['only its constraints', { db: { deploy: {} } }],
])('leaves the task alone if a commit changes %s', async (_name, shop) => {
  await install();
  const tasks = listTaskIds();
  await deploy(shop);
  expect(listTaskIds()).toEqual(tasks);
});

it('lets an update and a rollback move a service away from its cache', async () => {
  const db = { volumes: ['cache:/cache'] };
  await install({ db });
  world.fill('w1', 'shop_cache', 'pages');
  await deploy({ db: { ...db, ...UPDATE } });
  expect(world.listHosts('shop_db')).toEqual(['w2']);
  world.fill('w2', 'shop_cache', 'pages');
  world.swarm.nodes.reverse();
  expect(await run('rollback shop --yes')).toMatchObject({ code: 0 });
  expect(world.listHosts('shop_db')).toEqual(['w1']);
});

it.each<[string, Shop, string]>([
  ['only a cache', { db: { volumes: ['cache:/cache'] } }, 'w2'],
  ['`onDataLeft: allow`', { settings: 'onDataLeft: allow' }, 'w2'],
  ['a cache beside its data', { db: { volumes: ['cache:/cache', 'db:/data'] } }, 'w1'],
])('judges the restart on a paused node of a service with %s', async (_name, shop, host) => {
  await install(shop);
  setAvailability('w1', 'pause');
  expect((await run('stack restart shop')).code).toBe(host === 'w1' ? 1 : 0);
  expect(world.listHosts('shop_db')).toEqual([host]);
});

it('is named by `doctor` until it has a constraint', async () => {
  const countWarnings = async (): Promise<number> =>
    JSON.parse((await run('doctor -o json')).out).filter(({ check }: { check: string }) => check === 'placement')
      .length;
  await install();
  expect(await countWarnings()).toBe(1);
  await deploy({ db: { deploy: PINNED } });
  expect(await countWarnings()).toBe(0);
});

describe('the service is kept on its node', () => {
  it('by the heal of a manual edit', async () => {
    await install();
    setAvailability('w2', 'pause');
    world.swarm.updateService('shop_db', ({ TaskTemplate, ...spec }) => ({
      ...spec,
      TaskTemplate: { ...TaskTemplate, ContainerSpec: { ...TaskTemplate.ContainerSpec, User: '1' } },
    }));
    await world.sim.clock.advance(20_000);
    world.swarm.observe();
    expectKept();
    setAvailability('w2', 'active');
    await deploy();
    expectKept();
  });

  it('by the heal of a removed service, which waits while that node is down', async () => {
    await install();
    world.swarm.removeService('shop_db');
    world.swarm.setNodeState('w1', 'down');
    expect((await findHold())?.code).toBe('DATA_LEFT_BEHIND');
    world.swarm.setNodeState('w1', 'ready');
    await deploy();
    expectKept();
  });

  it('by a rollback to a version without the constraint', async () => {
    await install();
    await deploy({ db: { ...UPDATE, deploy: PINNED } });
    expect(await run('rollback shop --yes')).toMatchObject({ code: 0 });
    expectKept();
  });

  it('by a restart, which is refused while that node is paused', async () => {
    await install();
    const tasks = listTaskIds();
    setAvailability('w1', 'pause');
    expect((await run('stack restart shop')).err).toContain('VOLUME_AMBIGUOUS');
    setAvailability('w1', 'active');
    expect(await run('stack restart shop')).toMatchObject({ code: 0 });
    expect(listTaskIds()).not.toEqual(tasks);
    expectKept();
  });

  it('by a first install beside its volume', async () => {
    world.fill('w1', 'shop_db', 'orders');
    world.swarm.nodes.reverse();
    await deploy();
    expectKept();
  });

  it('by the fix of a deploy whose crashing task has moved', async () => {
    await install();
    world.sim.world.setBehaviour('shop/db', { kind: 'exit', code: 1 });
    push({ db: UPDATE });
    expect((await run('apply shop --without-data --yes')).code).toBe(1);
    await world.sim.clock.advance(30_000);
    expect(world.swarm.tasks.findLast(({ Spec }) => Spec.ContainerSpec.Mounts)?.NodeID).toBe('node-w2');
    world.sim.world.setBehaviour('shop/db', null);
    await deploy();
    expectKept();
  });

  it('by the update of a one-shot that ends at once', async () => {
    const shop = { db: { command: ['true'], deploy: { ...FREE, restart_policy: { condition: 'none' } } } };
    await install(shop);
    await deploy({ db: { ...shop.db, ...UPDATE } });
    expect(world.swarm.tasks.findLast(({ Spec }) => Spec.ContainerSpec.Mounts)?.NodeID).toBe('node-w1');
    expect(listPins()).toEqual([WORKER]);
  });
});
