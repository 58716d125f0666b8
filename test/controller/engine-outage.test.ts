// While the engine is unreachable, the controller reports every stack and the fleet as Unknown.
import { afterEach, describe, expect, it } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { Fault } from '../../src/core/fault.ts';
import { FLEET } from '../../src/core/state/stack-id.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const web = (image = 'busybox:1') => `services:\n  web:\n    image: windlass-test/${image}\n`;
const STACKS = ['blog', 'shop', 'wiki'];

describe('an unreachable engine', () => {
  const open: { sim: SimEnvironment; controller: Controller }[] = [];
  afterEach(async () => {
    for (const { sim, controller } of open.splice(0)) {
      await sim.run(controller.stop());
      sim.dispose();
    }
  });

  async function deployed(): Promise<SimEnvironment> {
    const sim = new SimEnvironment();
    sim.source.push(Object.fromEntries(STACKS.map((stack) => [`stacks/${stack}/compose.yaml`, web()])));
    const { controller } = await startController(sim);
    await until(sim, () => STACKS.every((stack) => readCondition(sim, stack) === 'True Succeeded'));
    await sim.run(controller.stop());
    open.pop();
    return sim;
  }
  async function startController(sim: SimEnvironment) {
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    const both = { sim, controller };
    open.push(both);
    await sim.run(controller.start());
    return both;
  }
  const until = async (sim: SimEnvironment, isDone: () => boolean): Promise<void> => {
    for (let tries = 0; tries < 200 && !isDone(); tries++) await sim.run(sim.clock.sleep(500));
    expect(isDone()).toBe(true);
  };
  const readCondition = (sim: SimEnvironment, stack: string, type = 'Ready'): string => {
    const found = sim.deps.store.conditions(stack).find((condition) => condition.type === type);
    return `${found?.status} ${found?.reason}`;
  };
  const readAllReady = (sim: SimEnvironment) => [...STACKS, FLEET].map((stack) => readCondition(sim, stack));

  it('at startup replaces the stored conditions of every stack and the fleet with Unknown', async () => {
    const sim = await deployed();
    expect(readCondition(sim, FLEET)).toBe('True Succeeded');
    sim.world.setReachable(false);
    await startController(sim);
    await sim.run(sim.clock.sleep(3_000));
    expect(readAllReady(sim)).toEqual(Array(4).fill('Unknown EngineUnreachable'));
    expect(STACKS.map((stack) => readCondition(sim, stack, 'Healthy'))).toEqual(
      Array(3).fill('Unknown EngineUnreachable'),
    );
    expect(STACKS.map((stack) => readCondition(sim, stack, 'Drifted').split(' ')[0])).toEqual(Array(3).fill('Unknown'));
    sim.world.setReachable(true);
    await until(sim, () => readAllReady(sim).every((state) => state === 'True Succeeded'));
    const reasons = sim.deps.store.events({ stack: FLEET, limit: 10 }).map((event) => event.reason);
    expect(reasons).toEqual(['EngineUnreachable', 'EngineRecovered']);
  });

  it('under a running controller makes the fleet Unknown, including stacks pushed during the outage', async () => {
    const sim = await deployed();
    await startController(sim);
    sim.world.setReachable(false);
    await until(sim, () => readAllReady(sim).every((state) => state === 'Unknown EngineUnreachable'));
    sim.source.push({ 'stacks/late/compose.yaml': web() });
    await until(sim, () => readCondition(sim, 'late') === 'Unknown EngineUnreachable');
    sim.world.setReachable(true);
    await until(sim, () =>
      [...readAllReady(sim), readCondition(sim, 'late')].every((state) => state === 'True Succeeded'),
    );
  });

  it('during a deploy makes the stack Unknown, never False', async () => {
    const sim = await deployed();
    await startController(sim);
    sim.source.push({ 'stacks/shop/compose.yaml': web('web:1') });
    const seen = new Set<string>();
    sim.world.failNext('up', new Fault('ENGINE_UNREACHABLE', 'gone'), 1);
    await until(sim, () => {
      seen.add(readCondition(sim, 'shop'));
      return seen.has('Unknown EngineUnreachable') && readCondition(sim, 'shop') === 'True Succeeded';
    });
    expect([...seen].filter((state) => state.startsWith('False'))).toEqual([]);
  });
});
