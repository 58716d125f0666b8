// How `apply` shares its workers among stacks and nodes, and how much work it does for each stack.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { DeployScheduler } from '../../../src/operations/deploy/scheduler.ts';
import type { ContainerEngine } from '../../../src/ports/container-engine.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const PROJECT = 'services: { app: { image: "windlass-test/busybox:1", volumes: ["./conf:/conf:ro"] } }';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const listNames = (count: number, suffix = ''): string[] =>
  Array.from({ length: count }, (_, index) => `s${String(index).padStart(3, '0')}${suffix}`);

function declare(names: readonly string[], fields = ''): void {
  for (const name of names)
    sim.source.push({
      [`${name}/compose.yaml`]: PROJECT,
      [`${name}/conf`]: name,
      [`${name}/stack.yaml`]: `{ apiVersion: windlass/v1, kind: Stack, ${fields} }`,
    });
}

/** Makes each `up` take six simulated seconds, and counts how many run at once. */
function slowDownUp(engines: readonly ContainerEngine[]): { peak: number } {
  const counts = { running: 0, peak: 0 };
  for (const engine of engines) {
    const { up } = engine;
    engine.up = async (input) => {
      counts.peak = Math.max(counts.peak, ++counts.running);
      await sim.clock.sleep(6_000);
      await up(input);
      counts.running--;
    };
  }
  return counts;
}

const apply = async (options = {}): Promise<number> => (await windlass(sim, ['apply', '--yes'], options)).code;
const getRun = (stack: string) => sim.deps.store.runs({ stack, limit: 1 })[0];

it('starts further stacks while others settle, and dependents only afterwards', async () => {
  const names = listNames(9);
  declare(names);
  declare(['last'], 'dependsOn: [s008]');
  Object.assign(sim.deps.settings, { settleMs: 30_000 });
  const counts = slowDownUp([sim.deps.engine]);
  expect(await apply()).toBe(0);
  expect(counts.peak).toBe(4);
  expect(getRun('s008')!.startedAtMs).toBeLessThan(getRun('s000')!.endedAtMs);
  expect(getRun('last')!.startedAtMs).toBeGreaterThanOrEqual(getRun('s008')!.endedAtMs);
});

it('gives each node its own workers', async () => {
  sim.addNode('attic');
  declare(listNames(5));
  declare(listNames(5, 'b'), 'nodes: [attic]');
  const counts = slowDownUp([...sim.deps.nodePorts.values()].map(({ engine }) => engine));
  expect(await apply()).toBe(0);
  expect(counts.peak).toBe(8);
});

it('leaves no trace of the stacks that had no worker when the apply was stopped', async () => {
  declare(listNames(6));
  const stop = new AbortController();
  const { up } = sim.deps.engine;
  sim.deps.engine.up = (input) => {
    stop.abort();
    return up(input);
  };
  expect(await apply({ stop: stop.signal })).not.toBe(0);
  for (const name of ['s004', 's005'])
    expect([getRun(name), sim.deps.store.attempt(name), sim.deps.store.written(name)]).toEqual([undefined, null, {}]);
});

it('resolves each stack once, and lists all containers only before and after its converge', async () => {
  declare(listNames(20));
  const resolve = vi.spyOn(sim.deps.engine, 'resolve');
  const observe = vi.spyOn(sim.deps.engine, 'observe');
  expect(await apply()).toBe(0);
  expect(resolve).toHaveBeenCalledTimes(20);
  expect(observe.mock.calls.length).toBeLessThanOrEqual(2 * 20 + 3);
});

const flush = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Starts stacks that never end, and returns their slots. */
async function startStacks(scheduler: DeployScheduler, stacks: readonly string[], settles: boolean): Promise<number[]> {
  const slots: number[] = [];
  void scheduler.schedule(
    stacks,
    () => false,
    (stack, slot) => {
      slots.push(slot);
      if (settles) scheduler.releaseWorker(stack);
      return new Promise(() => {});
    },
  );
  await flush();
  return slots;
}

it('limits the stacks that settle on a node, and gives each its own slot', async () => {
  expect(await startStacks(new DeployScheduler(4), listNames(100), true)).toEqual([...Array(64).keys()]);
});

it('limits the workers of all nodes together', async () => {
  const stacks = listNames(20).flatMap((node) => listNames(3, `@${node}`));
  expect(await startStacks(new DeployScheduler(2), stacks, false)).toHaveLength(16);
});

it('makes a stack that has settled wait for a worker before its hooks', async () => {
  const scheduler = new DeployScheduler(1);
  await startStacks(scheduler, ['a', 'b'], false);
  scheduler.releaseWorker('a');
  await flush();
  const acquired = vi.fn();
  void scheduler.acquireWorker('a', new AbortController().signal).then(acquired);
  await flush();
  expect(acquired).not.toHaveBeenCalled();
  scheduler.releaseWorker('b');
  await flush();
  expect(acquired).toHaveBeenCalled();
});
