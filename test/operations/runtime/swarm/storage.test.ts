// On Swarm, a volume's new definition takes effect or is refused, and data never has a leaving writer beside its successor.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { NAMESPACE_LABEL } from '../../../../src/core/swarm/objects.ts';
import { pinTo, SwarmDataWorld } from '../../../sim/swarm-data-world.ts';
import { SwarmFixture, WEB } from '../swarm-fixture.ts';

const share = (device: string) => ({ driver_opts: { type: 'nfs', o: 'addr=nas,password=hunter2-nas', device } });

describe('a changed volume', () => {
  let world: SwarmDataWorld;
  beforeEach(() => {
    world = new SwarmDataWorld(['w1']);
  });
  afterEach(() => world.dispose());

  /** Returns the code of the refusal, if any. */
  async function deploy(host: string, volume: object | null, name = 'data', settings = '') {
    const mounts = volume ? `, volumes: ["${name}:/data"]` : '';
    world.sim.source.push({
      'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\n${settings}`,
      'shop/compose.yaml': `services: { db: { image: "web:1"${mounts}, deploy: ${pinTo(host)} } }\nvolumes: { ${name}: ${JSON.stringify(volume ?? {})} }`,
    });
    const [evaluation] = await world.sim.evaluate();
    if (evaluation?.kind !== 'refused') return (await world.sim.apply())?.failures.get('shop')?.code;
    expect(evaluation.fault.message).not.toContain('hunter2');
    return evaluation.fault.code;
  }

  function create(device: string, labels: Record<string, string> = { [NAMESPACE_LABEL]: 'shop' }) {
    const { engine } = world.node('w2').world;
    engine.addVolume('shop_data', labels);
    world.driverOpts.set(engine.volumes.get('shop_data')!, share(device).driver_opts);
    return () => engine.volumes.delete('shop_data');
  }

  it.each([share(':/new'), {}, { ...share(':/old'), driver: 'other' }, { ...share(':/old'), labels: { a: 'b' } }])(
    'is refused as %j until the node no longer has it',
    async (changed) => {
      expect(await deploy('w1', share(':/old'))).toBeUndefined();
      const remove = create(':/old');
      expect(await deploy('w1', changed)).toBe('VOLUME_CHANGED');
      remove();
      expect(await deploy('w1', changed)).toBeUndefined();
    },
  );

  it('is refused for a node that is not configured, and is other storage under a new name', async () => {
    expect(await deploy('w2', share(':/old'))).toBeUndefined();
    expect(await deploy('w2', share(':/new'))).toBe('VOLUME_CHANGED');
    expect(await deploy('w2', share(':/new'), 'fresh')).toBe('DATA_LEFT_BEHIND');
    expect(await deploy('w2', share(':/new'), 'fresh', 'onDataLeft: warn')).toBeUndefined();
  });

  it('is other storage on another node, so a changed constraint is held', async () => {
    expect(await deploy('w1', {})).toBeUndefined();
    world.fill('w1', 'shop_data', 'orders');
    expect(await deploy('w2', {})).toBe('DATA_LEFT_BEHIND');
  });

  it('is refused when it returns to the stack, unless the node has it as declared', async () => {
    create(':/old');
    expect(await deploy('w1', null)).toBeUndefined();
    expect(await deploy('w1', share(':/new'))).toBe('VOLUME_CHANGED');
    expect(await deploy('w1', share(':/old'))).toBeUndefined();
  });

  it('is used as it is if the stack did not create it', async () => {
    create(':/old', {});
    expect(await deploy('w1', {})).toBeUndefined();
  });
});

describe('a service that gives up its data', () => {
  let shop: SwarmFixture;
  beforeEach(() => {
    shop = new SwarmFixture();
  });
  afterEach(() => shop.dispose());

  const using = (...volumes: string[]) => ({
    ...WEB,
    volumes,
    deploy: { placement: { constraints: ['node.hostname==worker1'] } },
  });
  async function deploy(services: object, settings = '') {
    shop.declare(services, settings, { volumes: { x: {}, y: {}, old: share(':/a'), renamed: share(':/a') } });
    return (await shop.apply())?.code;
  }

  it.each([
    ['a volume', using('x:/d'), WEB, using('x:/d')],
    ['a host folder', using('/srv/db/:/d'), WEB, using('/srv/db/data:/d')],
    ['a share under another name', using('old:/d'), WEB, using('renamed:/d')],
    ['the right to write', using('x:/d'), using('x:/d:ro'), using('x:/d')],
  ])('is stopped before another gets %s', async (_, before, after, taker) => {
    await deploy({ a: WEB, b: before });
    expect(await deploy({ a: taker, b: after })).toBeUndefined();
    const calls = shop.listCalls();
    expect([...new Set(calls.slice(0, calls.indexOf('update shop_a')))]).toEqual(['update shop_b']);
    expect([shop.listTaskIds('b').length, await shop.listChanges()]).toEqual([1, []]);
  });

  it('can swap volumes with a global service', async () => {
    const global = { deploy: { mode: 'global' } };
    await deploy({ a: using('x:/d'), b: { ...using('y:/d'), ...global } });
    const swapped = { a: using('y:/d'), b: { ...using('x:/d'), ...global } };
    expect(await deploy(swapped)).toBe('DATA_LEFT_BEHIND');
    expect(await deploy(swapped, 'onDataLeft: warn')).toBeUndefined();
    expect([shop.listTaskIds('a').length, shop.listTaskIds('b').length]).toEqual([1, 3]);
  });

  it.each([
    ['was shared already', using('x:/d'), using('x:/d')],
    ['was only read', WEB, using('x:/d:ro')],
  ])('gets a normal update if the data %s', async (_, a, b) => {
    await deploy({ a, b });
    expect(await deploy({ a: { ...using('x:/d'), user: '1' }, b: WEB })).toBeUndefined();
    expect(shop.listCalls()).toEqual(['update shop_a', 'update shop_b']);
  });

  it('is not renamed while its task may still run on a node that is down', async () => {
    const on = (host: string) => ({
      ...using('old:/d'),
      deploy: { placement: { constraints: [`node.hostname==${host}`] } },
    });
    await deploy({ db: on('worker1') });
    shop.swarm.setNodeState('worker1', 'down');
    expect([await deploy({ postgres: on('worker2') }), shop.listCalls()]).toEqual(['WRITER_UNREACHABLE', []]);
    shop.swarm.setNodeState('worker1', 'ready');
    expect(await deploy({ postgres: on('worker2') })).toBeUndefined();
  });
});
