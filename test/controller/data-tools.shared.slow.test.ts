// The wait of a heal for a container outside any stack that works on a stopped service's data, on the simulated engine.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const MINUTE = 60_000;

let sim: SimEnvironment;
let controller: Controller;

beforeEach(() => {
  sim = new SimEnvironment();
});

afterEach(async () => {
  await sim.run(controller.stop());
  sim.dispose();
});

const pass = (ms: number) => sim.run(sim.clock.sleep(ms));
const isRunning = (service: string): boolean =>
  sim.world.containersOf('shop').some(({ name, state }) => name === `shop-${service}-1` && state === 'running');
const readReady = () => sim.deps.store.conditions('shop').find(({ type }) => type === 'Ready');

async function until(isDone: () => boolean): Promise<void> {
  for (let waitedMs = 0; waitedMs < 20_000 && !isDone(); waitedMs += 250) await pass(250);
  expect(isDone(), JSON.stringify(readReady())).toBe(true);
}

async function startController(): Promise<void> {
  controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.start());
}

async function install(settings = ''): Promise<void> {
  sim.source.push({
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}`,
    'shop/compose.yaml': `services:
  db: { image: "windlass-test/web:1", volumes: ["data:/data"] }
  web: { image: "windlass-test/web:1" }
volumes: { data: {} }
`,
  });
  await startController();
  await until(() => readReady()?.status === 'True');
}

/** Starts a container with the mounts of the database, as `docker run --volumes-from` does. */
function startTool({ isReadOnly = false } = {}): void {
  const { engine } = sim.world;
  const { spec } = sim.world.container('shop-db-1');
  const mounts = spec.mounts.map((mount) => ({ ...mount, isReadOnly }));
  engine.start(engine.create({ ...spec, name: 'repair', labels: {}, networks: [], mounts }));
}

it.each(['stop', 'remove'] as const)('waits after a %s until the other container ends', async (action) => {
  await install();
  startTool();
  sim.world[action]('shop-db-1');
  sim.world.stop('shop-web-1');
  await until(() => isRunning('web'));
  await pass(5 * MINUTE);
  expect(isRunning('db')).toBe(false);
  expect(readReady()?.status).toBe('False');
  expect(JSON.stringify(sim.deps.store.conditions('shop'))).toContain('repair');
  sim.world.stop('repair');
  await until(() => isRunning('db'));
});

it('waits 30 minutes at most, also across a restart of the controller', async () => {
  await install();
  startTool();
  sim.world.stop('shop-db-1');
  await pass(20 * MINUTE);
  await sim.run(controller.stop());
  await startController();
  await pass(9 * MINUTE);
  expect(isRunning('db')).toBe(false);
  await pass(MINUTE);
  await until(() => isRunning('db'));
});

it('heals a crash at once', async () => {
  await install();
  startTool();
  sim.world.crash('shop-db-1');
  await until(() => isRunning('db'));
});

it('does not wait for a reader', async () => {
  await install();
  startTool({ isReadOnly: true });
  sim.world.stop('shop-db-1');
  await until(() => isRunning('db'));
});

it('does not wait for a container that is older than the service', async () => {
  await install();
  startTool();
  await pass(MINUTE);
  const { engine } = sim.world;
  const { spec } = sim.world.container('shop-db-1');
  sim.world.remove('shop-db-1');
  engine.start(engine.create(spec));
  await pass(10 * MINUTE);
  sim.world.stop('shop-db-1');
  await until(() => isRunning('db'));
});

it('does not wait with `healStoppedAfter: 0s`', async () => {
  await install('healStoppedAfter: 0s\n');
  startTool();
  sim.world.stop('shop-db-1');
  await until(() => isRunning('db'));
});
