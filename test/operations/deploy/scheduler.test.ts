// How `apply` shares its workers among stacks and nodes, and how much work it does for each stack.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { indexObserved } from '../../../src/core/diff/observed-index.ts';
import { DeployScheduler } from '../../../src/operations/deploy/scheduler.ts';
import { EngineObserver } from '../../../src/operations/nodes/engine-observer.ts';
import type { EvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { ComposeRuntime } from '../../../src/operations/runtime/compose/compose-runtime.ts';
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

it('runs the post hooks of a stack while other stacks hold all workers', async () => {
  declare(['first'], 'hooks: { post_install: [{ sleep: 1s }] }');
  declare(['slow']);
  Object.assign(sim.deps.settings, { concurrency: 1, settleMs: 1_000 });
  const { up } = sim.deps.engine;
  let slowUpEndedAtMs = 0;
  sim.deps.engine.up = async (input) => {
    if (input.project === 'slow') {
      await sim.clock.sleep(60_000);
      slowUpEndedAtMs = sim.clock.nowMs();
    }
    return up(input);
  };
  expect(await apply()).toBe(0);
  expect(getRun('first')?.hooks).toHaveLength(1);
  expect(getRun('first')!.endedAtMs).toBeLessThan(slowUpEndedAtMs);
});

it('does not count the earlier restarts of a container that the first sample did not inspect', async () => {
  declare(['shop']);
  expect(await apply()).toBe(0);
  const { desired } = sim.deps.store.applied('shop')!;
  const [container] = await sim.deps.engine.observeProject('shop');
  const assess = new ComposeRuntime(sim.deps, new EngineObserver(sim.deps, () => false)).watchHealth([]);
  const sample = (restartCount: number | null): string => {
    const detail = restartCount === null ? null : { ...container!.detail!, restartCount };
    const containers = [{ ...container!, detail }];
    const index = indexObserved({ atMs: 0, containers, networks: [], volumes: [], images: [] });
    return assess({ resolved: { desired }, index, applied: null } as EvaluatedStack).state;
  };
  expect([null, 3, 3, 4].map(sample)).toEqual(['healthy', 'healthy', 'healthy', 'failed']);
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

it('resolves each stack once, and lists all containers only to plan and to conclude', async () => {
  declare(listNames(20));
  const resolve = vi.spyOn(sim.deps.engine, 'resolve');
  const observe = vi.spyOn(sim.deps.engine, 'observe');
  expect(await apply()).toBe(0);
  expect(resolve).toHaveBeenCalledTimes(20);
  expect(observe.mock.calls.length).toBeLessThanOrEqual(2 * 20 + 2);
  expect(observe.mock.calls.filter(([{ onlyProjects }]) => !onlyProjects)).toHaveLength(2);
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

it('limits the post hooks that run at once', async () => {
  const scheduler = new DeployScheduler(1);
  const { signal } = new AbortController();
  await scheduler.acquirePostHookWorker('a', signal);
  const acquired = vi.fn();
  void scheduler.acquirePostHookWorker('b', signal).then(acquired);
  await flush();
  expect(acquired).not.toHaveBeenCalled();
  scheduler.releaseWorker('a');
  await flush();
  expect(acquired).toHaveBeenCalled();
});
