// Edits after which a network needs the name or subnet of an older network of its stack.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { findFormerNetwork } from '../../../src/core/diff/networks.ts';
import { claimsCollide, readClaims } from '../../../src/core/state/network-claims.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { countTo, everyNth, sweep } from '../../sweep.ts';
import { forgetResultVersion } from '../resolve/earlier-release.ts';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

type Networks = Record<string, { name?: string; ipam: { config: { subnet: string }[] } }>;

const net = (subnet: string, name?: string): Networks[string] => ({ name, ipam: { config: [{ subnet }] } });
const [ONE, TWO, BOTH] = ['10.9.0.0/24', '10.9.1.0/24', '10.9.0.0/16'];

/** Each network has one service, in the order of the networks. */
const render = (networks: Networks): string =>
  JSON.stringify({
    services: Object.fromEntries(
      Object.keys(networks).map((key, index) => [`s${index}`, { image: 'windlass-test/busybox:1', networks: [key] }]),
    ),
    networks,
  });

async function apply(networks: Networks, stack = 'shop'): Promise<readonly unknown[]> {
  sim.source.push({ [`${stack}/compose.yaml`]: render(networks) });
  return [...((await sim.apply())?.failures.values() ?? [])];
}

async function expectRunning(networks: Networks): Promise<void> {
  expect(await sim.evaluate()).toMatchObject([{ kind: 'evaluated', diff: { changes: [] } }]);
  expect(sim.world.engine.findNetwork('shop_c-windlass-probe')).toBeUndefined();
  for (const [index, { ipam }] of Object.values(networks).entries()) {
    const { state, networks: attached } = sim.world.container(`shop-s${index}-1`);
    expect(state).toBe('running');
    expect(attached.map(({ id }) => sim.world.engine.network(id).subnets)).toEqual([[ipam.config[0]?.subnet]]);
  }
}

it.each<[string, Networks, Networks]>([
  ['a new key', { back: net(ONE) }, { lan: net(ONE) }],
  ['a new name', { back: net(ONE) }, { back: net(ONE, 'lan') }],
  ['a new key under the same name', { back: net(ONE, 'lan') }, { lan: net(ONE, 'lan') }],
  ['a new key and subnet under the same name', { back: net(ONE, 'lan') }, { lan: net(TWO, 'lan') }],
  ['swapped subnets', { a: net(ONE), b: net(TWO) }, { a: net(TWO), b: net(ONE) }],
  ['one subnet in place of two', { a: net(ONE), b: net(TWO) }, { a: net(BOTH) }],
])('deploys and reverts %s', async (_title, before, after) => {
  for (const networks of [before, after, before]) {
    expect(await apply(networks)).toEqual([]);
    await expectRunning(networks);
  }
});

it('finds the subnets that a result stored by an earlier release lacks', async () => {
  await apply({ back: net(ONE) });
  sim.source.push({ 'shop/compose.yaml': render({ lan: net(ONE) }) });
  await sim.evaluate();
  const stored = sim.deps.store.resolved('shop')!;
  sim.deps.store.putResolved({
    ...stored,
    networks: stored.networks.map(({ claims: _claims, ...network }) => network),
  });
  forgetResultVersion(sim.deps, 'shop');
  sim.crash();
  await sim.apply();
  await expectRunning({ lan: net(ONE) });
});

it('stops nothing while a container from outside uses the old network', async () => {
  await apply({ back: net(ONE, 'shared') });
  await apply({ shared: net(ONE, 'shared') }, 'wiki');
  sim.source.push({ 'shop/compose.yaml': render({ lan: net(ONE) }) });
  await sim.apply().catch(() => {});
  expect((await sim.evaluate())[0]).toMatchObject({ fault: { code: 'NETWORK_IN_USE' } });
  expect(sim.world.container('shop-s0-1').state).toBe('running');
});

it('stops nothing for a subnet that another stack has too', async () => {
  await apply({ back: net(ONE) });
  await apply({ back: net(TWO) }, 'wiki');
  expect(await apply({ lan: net(BOTH) })).toHaveLength(1);
  expect(sim.world.container('shop-s0-1')).toMatchObject({ state: 'running', networks: [{ name: 'shop_back' }] });
});

it.each<[Networks, string | undefined]>([
  [{ lan: net(ONE) }, 'shop_back'],
  [{ back: net(TWO), lan: net(ONE) }, 'shop_back'],
  [{ back: net(ONE), lan: net(ONE) }, undefined],
])('lets a hook of %j join only an old network that goes', async (after, expected) => {
  await apply({ back: net(ONE) });
  sim.source.push({ 'shop/compose.yaml': render(after) });
  await sim.evaluate();
  const { networks } = (await sim.ctx.observer.observe('known')).observed;
  expect(findFormerNetwork(sim.deps.store.resolved('shop')!, 'lan', networks)?.name).toBe(expected);
});

it('goes on, or back, after a failure at any change', { tags: 'release-too' }, async () => {
  const [before, after] = [
    { a: net(ONE), b: net(TWO) },
    { c: net(TWO), b: net(ONE) },
  ];
  for (const call of sweep(countTo(14), everyNth(4)))
    for (const next of [before, after]) {
      sim.dispose();
      sim = new SimEnvironment();
      await apply(before);
      sim.world.failAt(call, undefined, 'mutating');
      await apply(after);
      sim.world.clearInjectedFailures();
      expect(await apply(next), `failure at ${call}`).toEqual([]);
      await expectRunning(next);
    }
});

it.each([
  ['fd00:1::/64', 'FD00:0001:0:0:8000::/80', true],
  ['fd00:1::/64', 'fd00:2::/64', false],
  ['::/0', '10.0.0.0/8', false],
  ['10.0.0.0/8', 'nonsense', false],
])('%s and %s collide: %s', (first, second, isColliding) => {
  expect(claimsCollide(readClaims([first]), readClaims([second]))).toBe(isColliding);
});
