// Replaces the containers of services that store data under their generated host name, and of others that do not.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const BASE = 'image: windlass-test/web:1, volumes: ["data:/data"]';

let sim: SimEnvironment;
let archives: SimArchives;
let release = 0;
beforeEach(() => {
  sim = new SimEnvironment();
  archives = new SimArchives(sim);
});
afterEach(() => sim.dispose());

async function applyAndExpectInSync() {
  expect([...(await sim.apply()).failures.values()]).toEqual([]);
  expect((await sim.evaluate()).flatMap(({ diff }) => diff.changes)).toEqual([]);
}

/** Commits the services, each with a changed definition. */
function declare(services: Record<string, string>, settings = '') {
  release++;
  const lines = Object.entries(services).map(([name, text]) => `  ${name}: { ${text}, labels: { v: "${release}" } }`);
  sim.source.push({
    'stacks/shop/compose.yaml': `services:\n${lines.join('\n')}\nvolumes: { data: {} }\n`,
    'stacks/shop/stack.yaml': `{ apiVersion: windlass/v1, kind: Stack, ${settings} }`,
  });
}

async function deploy(services: Record<string, string> = { mq: BASE }, settings = '') {
  declare(services, settings);
  await applyAndExpectInSync();
}

const readSetName = (container = 'shop-mq-1') => sim.world.container(container).spec.settings.hostname;

/** Writes a file whose path has the ID of the service's first container in place of `HOST`, and returns that ID. */
function writeUnderName(path = 'mnesia/rabbit@HOST'): string {
  const name = sim.world.container('shop-mq-1').id.slice(0, 12);
  archives.volumes.set('shop_data', { [path.replace('HOST', name)]: 'order' });
  return name;
}

function failSearches() {
  vi.spyOn(sim.deps.payloads, 'findNames').mockRejectedValue(new Fault('PAYLOAD_NO_WAY', 'no helper image'));
}

it.each(['mnesia/rabbit@HOST', 'kafka-logs-HOST'])('keeps the name of %s through updates and heals', async (path) => {
  await deploy();
  const name = writeUnderName(path);
  expect(await sim.apply()).toBeNull();
  await deploy();
  expect(readSetName()).toBe(name);
  await deploy();
  expect(readSetName()).toBe(name);
  const { digest } = sim.deps.store.applied('shop').desired;
  sim.world.kill('shop-mq-1');
  sim.world.remove('shop-mq-1');
  await applyAndExpectInSync();
  expect(readSetName()).toBe(name);
  expect(sim.deps.store.applied('shop').desired.digest).toBe(digest);
});

it('gives a removed container its name back, although that was never kept before', async () => {
  await deploy();
  const name = writeUnderName();
  sim.world.kill('shop-mq-1');
  sim.world.remove('shop-mq-1');
  await applyAndExpectInSync();
  expect(readSetName()).toBe(name);
});

it('keeps the name of a container that it takes over', async () => {
  sim.source.push({
    'stacks/shop/compose.yaml': `services: { mq: { ${BASE} } }\nvolumes: { data: {} }\n`,
    'stacks/shop/stack.yaml': '{ apiVersion: windlass/v1, kind: Stack, adopt: true }',
  });
  const [stack] = await sim.evaluate();
  const model = await stack.resolved.model();
  const input = { project: 'shop', projectDir: '/srv/shop', services: ['mq'], forceRecreate: false };
  const { signal } = new AbortController();
  await sim.run(sim.deps.engine.up({ ...input, model, signal }));
  const name = writeUnderName();
  await deploy({ mq: BASE }, 'adopt: true');
  expect(sim.world.container('shop-mq-1').id).not.toContain(name);
  expect(readSetName()).toBe(name);
});

it('hands the name on to a renamed service', async () => {
  await deploy();
  const name = writeUnderName();
  await deploy({ broker: BASE });
  expect(readSetName('shop-broker-1')).toBe(name);
});

it('keeps the name of the service whose network the writer has joined', async () => {
  const services = { mq: 'image: windlass-test/web:1', writer: `${BASE}, network_mode: "service:mq"` };
  await deploy(services);
  const name = writeUnderName();
  await deploy(services);
  expect(readSetName()).toBe(name);
  expect(readSetName('shop-writer-1')).toBeUndefined();
});

it.each([
  ['a log', BASE, 'HOST.log', undefined],
  ['a folder for logs', 'image: windlass-test/web:1, volumes: ["data:/var/log/app"]', 'HOST.txt', undefined],
  ['data under another name', BASE, 'rabbit@0123456789ab', undefined],
  ['a reader', 'image: windlass-test/web:1, volumes: ["data:/data:ro"]', 'rabbit@HOST', undefined],
  ['a name from the Compose file', `${BASE}, hostname: mq`, 'rabbit@HOST', 'mq'],
  ["the host's network", `${BASE}, network_mode: host`, 'rabbit@HOST', undefined],
  ['replicas', `${BASE}, deploy: { replicas: 2 }`, 'rabbit@HOST', undefined],
])('keeps no name for %s', async (_what, mq, path, expected) => {
  await deploy({ mq });
  writeUnderName(path);
  await deploy({ mq });
  expect(sim.world.containersOf('shop').map(({ spec }) => spec.settings.hostname)[0]).toBe(expected);
});

it.each(['hostname: mq', 'network_mode: host', 'deploy: { replicas: 2 }'])(
  'holds a commit that takes the name away with %s, and names the line that keeps it',
  async (setting) => {
    await deploy();
    const name = writeUnderName();
    declare({ mq: `${BASE}, ${setting}` });
    const [held] = await sim.evaluate();
    expect(held.fault).toMatchObject({ code: 'DATA_LEFT_BEHIND', data: { cure: expect.stringContaining(name) } });
    await deploy({ mq: `${BASE}, hostname: "${name}"` });
    expect(readSetName()).toBe(name);
  },
);

it('does not hold a new host name for a service that has only a log under the old one', async () => {
  await deploy();
  writeUnderName('HOST.log');
  await deploy({ mq: `${BASE}, hostname: mq` });
  expect(readSetName()).toBe('mq');
});

it('lets a name from the Compose file win under `onDataLeft: warn`, and returns to the kept one after a revert', async () => {
  await deploy();
  const name = writeUnderName();
  await deploy({ mq: `${BASE}, hostname: mq` }, 'onDataLeft: warn');
  expect(readSetName()).toBe('mq');
  await deploy();
  expect(readSetName()).toBe(name);
});

it('does not give the kept name to a second replica', async () => {
  await deploy();
  writeUnderName();
  await deploy();
  await deploy({ mq: `${BASE}, deploy: { replicas: 2 }` }, 'onDataLeft: warn');
  expect(sim.world.containersOf('shop').map(({ spec }) => spec.settings.hostname)).toEqual([undefined, undefined]);
});

it('keeps a name while its data cannot be searched, and drops it once the service runs without such data', async () => {
  await deploy();
  const name = writeUnderName();
  await deploy();
  failSearches();
  await deploy();
  expect(readSetName()).toBe(name);
  vi.restoreAllMocks();
  archives.volumes.clear();
  await deploy();
  expect(readSetName()).toBeUndefined();
});

it.each([
  ['/var/lib/rabbitmq', true],
  ['/data', false],
])('decides by the target %s if the first search fails', async (target, isKept) => {
  const mq = `image: windlass-test/web:1, volumes: ["data:${target}"]`;
  await deploy({ mq });
  const name = writeUnderName();
  failSearches();
  await deploy({ mq });
  expect(readSetName()).toBe(isKept ? name : undefined);
});

it('searches nothing for a heal that only starts a container', async () => {
  await deploy();
  const search = vi.spyOn(sim.deps.payloads, 'findNames');
  sim.world.crash('shop-mq-1');
  await applyAndExpectInSync();
  expect(search).not.toHaveBeenCalled();
});
