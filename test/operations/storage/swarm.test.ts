// Swarm deletes a task's anonymous volumes, and leaves its local volumes on the node.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { windlass } from '../../cli/fake-terminal.ts';
import { SwarmFixture, WEB } from '../runtime/swarm-fixture.ts';

let shop: SwarmFixture;
beforeEach(() => {
  shop = new SwarmFixture();
});
afterEach(() => shop.dispose());

const run = (line: string) => windlass(shop.sim, line.split(' '));
const getReady = () => shop.sim.deps.store.conditions('shop').find(({ type }) => type === 'Ready');
const ANONYMOUS = { ...WEB, volumes: ['/data'] };

it('refuses to replace a task with an anonymous volume, except on purpose', async () => {
  shop.declare({ db: ANONYMOUS, web: WEB });
  expect(await shop.apply()).toBeUndefined();
  shop.declare({ db: { ...ANONYMOUS, deploy: { replicas: 2, labels: { a: 'b' } } }, web: { ...WEB, user: '1' } });
  expect(await shop.apply()).toBeUndefined();
  shop.declare({ db: { ...ANONYMOUS, user: '1' } });
  expect([(await shop.apply())?.code, shop.listCalls()]).toEqual(['DATA_DELETED', []]);
  expect((await run('apply shop --without-data --yes')).code).toBe(0);
  shop.declare({ db: { ...ANONYMOUS, user: '2' } }, 'onDataLeft: allow');
  expect(await shop.apply()).toBeUndefined();
  expect((await run('stack restart shop')).code).toBe(0);
});

it('refuses to stop, restart, scale down or prune such a task', async () => {
  shop.declare({ db: ANONYMOUS });
  await run('apply --yes');
  await run('suspend shop --reason test');
  const tasks = shop.listTaskIds('db');
  for (const line of ['stack stop shop', 'stack restart shop', 'stack scale shop db=0'])
    expect((await run(line)).err).toContain('DATA_DELETED');
  await run('resume shop');
  shop.sim.source.push({ 'stacks/shop/compose.yaml': null, 'stacks/shop/stack.yaml': null });
  const { digest } = JSON.parse((await run('prune -o json')).out);
  expect((await run(`prune --confirm ${digest}`)).err).toContain('DATA_DELETED');
  expect(shop.listTaskIds('db')).toEqual(tasks);
  expect((await run('stack stop shop --without-data')).code).toBe(0);
});

it.each([
  ['a local volume', {}, 'VolumeChanged'],
  ['a share', { driver_opts: { type: 'nfs', o: 'addr=nas', device: ':/data' } }, 'Succeeded'],
])('reports whether a task that Swarm moved still has %s', async (_name, data, reason) => {
  const db = { ...WEB, volumes: ['data:/data'], deploy: { placement: { constraints: ['node.role == worker'] } } };
  shop.declare({ db }, '', { volumes: { data } });
  await run('apply --yes');
  const node = shop.swarm.observe().nodes.find(({ ID }) => ID === shop.swarm.liveTasks('shop_db')[0]?.NodeID);
  shop.swarm.setNodeState(node?.Description?.Hostname ?? '', 'down');
  await shop.sim.run(shop.sim.clock.sleep(60_000));
  await run('apply --yes');
  expect(getReady()?.reason).toBe(reason);
  await run('stack acknowledge shop');
  await run('apply --yes');
  expect(getReady()?.status).toBe('True');
});

it('names the data that an image moves, although the node pulls that image only for the task', async () => {
  vi.spyOn(shop.sim.deps.engine, 'listImageVolumes').mockImplementation(async (image) => {
    if (image === WEB.image) return ['/data'];
    if (shop.swarm.liveTasks('shop_db')[0]?.Spec.ContainerSpec.Image === WEB.image) throw new Error('no such image');
    return ['/store'];
  });
  const db = { volumes: ['data:/data'], deploy: { placement: { constraints: ['node.role == manager'] } } };
  for (const image of [WEB.image, 'windlass-test/web:2']) {
    shop.declare({ db: { ...db, image } }, '', { volumes: { data: {} } });
    expect((await run('apply --yes')).code).toBe(0);
  }
  await run('apply --yes');
  const [{ leftBehind }] = JSON.parse((await run('get -o json')).out);
  expect(leftBehind).toMatchObject([{ target: '/store', location: { name: 'shop_data' } }]);
});
