// Deploys on an engine and a Compose whose results Windlass cannot predict.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const HASH_LABEL = 'com.docker.compose.config-hash';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
  sim.source.push({ 'stacks/shop/compose.yaml': 'services:\n  web: { image: windlass-test/web:1, mem_limit: 64m }\n' });
});
afterEach(() => sim.dispose());

const listCauses = async () => (await sim.evaluate()).flatMap(({ diff }) => diff.changes.map(({ cause }) => cause));

async function applyAndExpectInSync() {
  expect([...(await sim.apply()).failures.values()]).toEqual([]);
  expect(await listCauses()).toEqual([]);
}

function changeCreatedContainers(change) {
  const { engine } = sim.world;
  const create = engine.create.bind(engine);
  vi.spyOn(engine, 'create').mockImplementation((spec) => create(change(spec)));
}

function dropMemoryLimits() {
  const { engine } = sim.world;
  changeCreatedContainers((spec) => ({ ...spec, resources: { ...spec.resources, memoryBytes: 0 } }));
  const update = engine.update.bind(engine);
  vi.spyOn(engine, 'update').mockImplementation((container, limits) =>
    update(container, { ...limits, memoryBytes: 0 }),
  );
}

it('accepts the hash that Compose gave a container, and no other', async () => {
  changeCreatedContainers((spec) => ({ ...spec, labels: { ...spec.labels, [HASH_LABEL]: 'unpredictable' } }));
  await applyAndExpectInSync();
  sim.world.containersOf('shop')[0].spec.labels[HASH_LABEL] = 'foreign';
  expect(await listCauses()).toEqual(['definition-foreign']);
});

it('accepts a limit that the engine drops, and still sees a manual change', async () => {
  dropMemoryLimits();
  await applyAndExpectInSync();
  const [container] = sim.world.containersOf('shop');
  sim.world.engine.update(container, { ...container.resources, restart: 'always' });
  expect(await listCauses()).toEqual(['resources-changed']);
});

it('tries once to set the dropped limit of a container that it has no record of', async () => {
  dropMemoryLimits();
  await applyAndExpectInSync();
  const [{ id }] = sim.world.containersOf('shop');
  sim.deps.state.stack.createdContainers.delete('shop');
  expect(await listCauses()).toEqual(['resources-changed']);
  await applyAndExpectInSync();
  expect(sim.world.containersOf('shop')).toMatchObject([{ id }]);
});

it('keeps the digest when a new Compose spells the model differently', async () => {
  await applyAndExpectInSync();
  const { digest } = sim.deps.store.applied('shop').desired;
  sim.world.composeVersion = '6.0.0';
  sim.crash();
  const { engine } = sim.deps;
  const resolve = engine.resolve;
  engine.resolve = async (input) => (await resolve(input)).replace('"image"', '"novel": "default", "image"');
  const [{ resolved, diff }] = await sim.evaluate();
  expect(resolved.desired).toMatchObject({
    composeVersion: '6.0.0',
    digest,
    services: [{ fields: { novel: 'default' } }],
  });
  expect(diff).toMatchObject({ situation: 'same', changes: [] });
});
