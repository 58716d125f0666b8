// The stacks that a commit changes go ahead of the resync, and no check across the fleet is lost by that.
import { expect, it, onTestFinished, vi } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { StackEvaluator } from '../../src/operations/reconcile/evaluator.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const compose = (version: number, extra = ''): string =>
  `services:\n  web:\n    image: windlass-test/busybox:${version}\n${extra}\n`;
const stack = (text: string): string => `apiVersion: windlass/v1\nkind: Stack\n${text}\n`;
const composeFile = (name: string): string => `stacks/${name}/compose.yaml`;

/** Suspended stacks are evaluated and reported like the others, without the cost of deploying them. */
const listIdleStacks = (count: number): string[] => Array.from({ length: count }, (_, index) => `idle-${index}`);
const declareIdle = (names: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    names.flatMap((name) => [
      [composeFile(name), compose(1)],
      [`stacks/${name}/stack.yaml`, stack('suspend: {reason: idle}')],
    ]),
  );

async function startFleet(files: Record<string, string>) {
  const sim = new SimEnvironment();
  const { store } = sim.deps;
  const readReady = (name: string) => store.conditions(name).find(({ type }) => type === 'Ready');
  const listeners = { onConverge: (_stack: string): void => {} };
  const converged: string[] = [];
  sim.source.push(files);
  const controller = new Controller({
    deps: sim.deps,
    pollMs: 3_600_000,
    intervalMs: 3_600_000,
    log: () => {},
    progress: (name) => ({
      onStepStart(_phase, _target, step) {
        if (step !== 'converge') return;
        converged.push(name);
        listeners.onConverge(name);
      },
    }),
  });
  onTestFinished(async () => {
    await sim.run(controller.stop());
    sim.dispose();
  });
  const settle = async (work: Promise<void>): Promise<void> => {
    await sim.run(work);
    do await sim.run(sim.clock.sleep(500));
    while (controller.getActivity().running > 0);
  };
  await settle(controller.start());
  converged.length = 0;
  async function push(changes: Record<string, string | null>): Promise<string> {
    const commit = sim.source.push(changes);
    await settle(controller.refresh('push'));
    return commit;
  }
  return { sim, controller, listeners, converged, readReady, push };
}

it.each([
  ['changed', { [composeFile('shop')]: compose(2, '    ports: ["8080:80"]') }, 'shop'],
  ['new', { [composeFile('wiki')]: compose(1) }, 'wiki'],
])('converges a %s stack before it reports on the others, which then reach the commit', async (_kind, change, name) => {
  const idle = listIdleStacks(3);
  const { sim, listeners, converged, readReady, push } = await startFleet({
    ...declareIdle(idle),
    [composeFile('shop')]: compose(1),
  });
  const before = sim.source.head;
  let revisions: unknown[] = [];
  listeners.onConverge = () => {
    revisions = idle.map((other) => readReady(other)?.revision);
  };
  const commit = await push(change);
  expect(converged).toEqual([name]);
  expect(revisions).toEqual([before, before, before]);
  expect([...idle, 'shop', name].map((other) => readReady(other)?.revision)).toEqual(Array(5).fill(commit));
  expect(readReady(name)?.status).toBe('True');
});

it('lists the containers once for the evaluation of a changed stack, and once more after writing its files', async () => {
  const { sim, listeners, push } = await startFleet({ [composeFile('shop')]: compose(1) });
  const observe = vi.spyOn(sim.deps.engine, 'observe');
  let calls = 0;
  listeners.onConverge = () => {
    calls = observe.mock.calls.length;
  };
  await push({ [composeFile('shop')]: compose(2) });
  expect(calls).toBe(2);
});

it('converges a second commit before the resync of the first has ended', async () => {
  const idle = listIdleStacks(40);
  const { sim, controller, listeners, converged, readReady, push } = await startFleet({
    ...declareIdle(idle),
    [composeFile('shop')]: compose(1),
    [composeFile('wiki')]: compose(1),
  });
  const before = sim.source.head;
  const { store } = sim.deps;
  const putConditions = store.putConditions.bind(store);
  let second = '';
  store.putConditions = (name, conditions) => {
    putConditions(name, conditions);
    // A resync from the start may still be reporting the old commit.
    if (name !== 'idle-0' || second !== '' || readReady(name)?.revision === before) return;
    second = sim.source.push({ [composeFile('wiki')]: compose(2) });
    void controller.refresh('push');
  };
  let unreported = 0;
  listeners.onConverge = () => {
    unreported = idle.filter((name) => readReady(name)?.revision === before).length;
  };
  await push({ [composeFile('shop')]: compose(2) });
  expect(converged).toEqual(['shop', 'wiki']);
  expect(unreported).toBeGreaterThan(0);
  expect(new Set([...idle, 'shop', 'wiki'].map((name) => readReady(name)?.revision))).toEqual(new Set([second]));
});

it('keeps the order of a commit that arrives during the resync of the one before', async () => {
  const idle = listIdleStacks(40);
  const { sim, controller, converged, push } = await startFleet({
    [composeFile('app')]: compose(1),
    'stacks/app/stack.yaml': stack('dependsOn: [db]'),
    [composeFile('db')]: compose(1),
  });
  const { store } = sim.deps;
  const putConditions = store.putConditions.bind(store);
  store.putConditions = (name, conditions) => {
    putConditions(name, conditions);
    if (name !== 'idle-0') return;
    store.putConditions = putConditions;
    // The next resync takes longer than a deploy.
    const { evaluateStack } = StackEvaluator.prototype;
    const slow = vi.spyOn(StackEvaluator.prototype, 'evaluateStack').mockImplementation(async function (
      this: StackEvaluator,
      ...input
    ) {
      if (input[0] === 'idle-0') await sim.clock.sleep(5_000);
      return evaluateStack.apply(this, input);
    });
    onTestFinished(() => slow.mockRestore());
    sim.source.push({ [composeFile('app')]: compose(2, '    user: app'), [composeFile('db')]: compose(2) });
    void controller.refresh('push');
  };
  await push({ ...declareIdle(idle), [composeFile('app')]: compose(2) });
  expect(converged).toEqual(['db', 'app']);
});

it.each([
  ['port', '    ports: ["8080:80"]', 'port 8080/tcp'],
  ['container name', '    container_name: proxy', 'container name proxy'],
])('refuses the %s of an unchanged stack that has no container', async (_kind, claim, resource) => {
  const { converged, readReady, push } = await startFleet({
    [composeFile('proxy')]: compose(1, claim),
    'stacks/proxy/stack.yaml': stack('dependsOn: [idle-0]'),
    ...declareIdle(['idle-0']),
    [composeFile('shop')]: compose(1),
  });
  await push({ [composeFile('wiki')]: compose(1, claim) });
  expect(converged).toEqual([]);
  expect(readReady('wiki')).toMatchObject({ status: 'False', message: expect.stringContaining(resource) });
});

it('converges a changed stack after its changed dependency', async () => {
  const { converged, push } = await startFleet({
    [composeFile('app')]: compose(1),
    'stacks/app/stack.yaml': stack('dependsOn: [db]'),
    [composeFile('db')]: compose(1),
    [composeFile('shop')]: compose(1),
  });
  await push({ [composeFile('app')]: compose(2), [composeFile('db')]: compose(2) });
  expect(converged).toEqual(['db', 'app']);
});

it('waits for the unchanged stack that has yet to create its network', async () => {
  const network = (options: string): string => `    networks: [edge]\nnetworks:\n  edge: {name: edge${options}}`;
  const { converged, readReady, push } = await startFleet({
    [composeFile('proxy')]: compose(1, network('')),
    'stacks/proxy/stack.yaml': stack('suspend: {reason: later}'),
  });
  await push({ [composeFile('app')]: compose(1, network(', external: true')) });
  expect(converged).toEqual([]);
  expect(readReady('app')?.reason).toBe('DependencyNotReady');
});
