// An evaluation that starts from one project's containers reads the others only if they matter, and misses no conflict.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { getEvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const compose = (service: string, rest = ''): string =>
  `{ services: { web: { image: "windlass-test/busybox:1", ${service} } }, ${rest} }`;

async function deploy(files: Record<string, string>): Promise<void> {
  sim.source.push(files);
  await sim.apply();
}

/** Also checks that the whole node gives the same result. */
async function evaluateShop(text: string) {
  const { ctx, deps } = sim;
  sim.source.push({ 'shop/compose.yaml': text });
  const snapshot = await ctx.reader.read(await sim.source.fetch());
  const evaluate = async (index) => {
    const [result] = await sim.run(ctx.revisions.evaluate(['shop'], snapshot, index));
    const { diff, leftBehind = [] } = getEvaluatedStack(result);
    const causes = diff.changes.map(({ cause }) => cause);
    return { code: result.fault?.code, causes, leftBehind: leftBehind.map(({ kind }) => kind) };
  };
  const expected = await evaluate(await ctx.observer.observe(['shop']));
  const own = await ctx.observer.observeStacks([deps.store.applied('shop').desired]);
  expect(own.observed.containers.map(({ project }) => project)).toEqual(['shop']);
  const observe = vi.spyOn(deps.engine, 'observe');
  expect(await evaluate(own)).toEqual(expected);
  return { ...expected, listings: observe.mock.calls.length };
}

it('reads nothing more for a stack that keeps its ports, name and network', async () => {
  const claims = 'container_name: shop, ports: ["127.0.0.1:8080:80"]';
  await deploy({ 'shop/compose.yaml': compose(claims), 'wiki/compose.yaml': compose('') });
  const result = await evaluateShop(compose(`${claims}, labels: { v: "2" }`));
  expect(result).toMatchObject({ code: undefined, causes: [expect.any(String)], listings: 0 });
});

it.each([
  ['a new port', '', 'ports: ["8080:80"]', 'PORT_TAKEN'],
  ['a new name', '', 'container_name: other', 'NAME_TAKEN'],
  ['its port on further addresses', 'ports: ["127.0.0.1:9090:80"]', 'ports: ["9090:80"]', 'PORT_TAKEN'],
])('refuses %s that another container has', async (_what, before, after, code) => {
  await deploy({
    'shop/compose.yaml': compose(before),
    'wiki/compose.yaml': compose('container_name: other, ports: ["8080:80", "127.0.0.2:9090:80"]'),
  });
  expect(await evaluateShop(compose(after))).toMatchObject({ code, listings: 1 });
});

it('refuses the name of a stopped container', async () => {
  await deploy({ 'shop/compose.yaml': compose(''), 'wiki/compose.yaml': compose('container_name: other') });
  sim.world.stop('other');
  expect(await evaluateShop(compose('container_name: other'))).toMatchObject({ code: 'NAME_TAKEN' });
});

it('refuses its own port after another container has taken it while it was stopped', async () => {
  const text = compose('ports: ["0.0.0.0:8080:80"]');
  await deploy({ 'shop/compose.yaml': text });
  sim.world.stop('shop-web-1');
  sim.world.addExternalContainer('other', { publishedPort: 8080 });
  expect(await evaluateShop(text)).toMatchObject({ code: 'PORT_TAKEN' });
});

it('neither replaces nor removes a network that another container uses', async () => {
  await deploy({ 'shop/compose.yaml': compose('') });
  sim.world.addExternalContainer('other', { network: 'shop_default' });
  const changed = await evaluateShop(compose('', 'networks: { default: { internal: true } }'));
  expect(changed.causes).toContain('network-in-use');
  expect((await evaluateShop(compose('network_mode: none'))).causes).not.toContain('network-removed');
});

it('observes the container that a service joins for the first time', async () => {
  await deploy({ 'shop/compose.yaml': compose(''), 'vpn/compose.yaml': compose('') });
  expect((await evaluateShop(compose('network_mode: "container:vpn-web-1"'))).listings).toBeGreaterThan(0);
});

it('does not report storage as left behind that another stack writes to', async () => {
  const mounted = compose('volumes: ["data:/data"]', 'volumes: { data: { name: shared } }');
  await deploy({ 'shop/compose.yaml': mounted });
  await deploy({ 'wiki/compose.yaml': mounted });
  expect(await evaluateShop(compose(''))).toMatchObject({ leftBehind: [], listings: 1 });
});

it('merges concurrent observations, and lists all containers for many stacks', async () => {
  const { observer } = sim.ctx;
  const observe = vi.spyOn(sim.deps.engine, 'observe');
  const observeEach = (projects: string) =>
    Promise.all([...projects].map((project) => observer.observeStacks([{ project, services: [] }])));
  await observeEach('ab');
  expect(observer.latest).toBeNull();
  await observeEach('abcdefghi');
  await Promise.all([observeEach('a'), observer.observe('known'), observeEach('b')]);
  expect(observe.mock.calls.map(([{ onlyProjects }]) => onlyProjects)).toEqual([['a', 'b'], undefined, undefined]);
});
