// Tests that a stack which a restore holds is healed at its restored revision.
import { afterEach, describe, expect, it } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { Fault } from '../../src/core/fault.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { never, RestoreWorld } from '../sim/restore-world.ts';

const CONTAINER = 'shop-web-1';
const declare = (image: string, settings = '') => ({
  'shop/compose.yaml': `services: { web: { image: "windlass-test/${image}", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`,
  'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}`,
});

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
});

/** Restores web:1 while git declares web:2. */
async function setUp(settings = '') {
  const world = new RestoreWorld();
  const { sim } = world;
  cleanups.push(() => world.dispose());
  sim.source.push(declare('web:1'));
  await sim.apply();
  const archive = await world.archive('shop', { volumes: { data: 'archived' } });
  sim.source.push(declare('web:2', settings));
  await sim.apply();
  const planned = await sim.run(planRestore(world.ctx, { stack: 'shop', archive }, never));
  if (planned.kind === 'wait') throw new Error(planned.why);
  await sim.run(restore(world.ctx, planned.plan, { signal: never, backup: world.backup }));
  world.restart();
  const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
  cleanups.push(() => sim.run(controller.stop()));
  const isRunning = () => sim.world.containersOf('shop')[0]?.state === 'running';
  const condition = (type: string) => sim.deps.store.conditions('shop').find((entry) => entry.type === type);
  const expectHealed = async (): Promise<void> => {
    const isHealed = () =>
      isRunning() &&
      condition('Ready')?.reason !== 'Succeeded' &&
      !sim.deps.store.attempt('shop') &&
      condition('Healthy')?.status === 'True';
    for (let tries = 0; tries < 200 && !isHealed(); tries++) await sim.run(sim.clock.sleep(500));
    expect({
      isHealed: isHealed(),
      image: sim.world.container(CONTAINER).spec.image,
      data: world.readMount(CONTAINER, '/data'),
      revision: sim.deps.store.applied('shop')?.revision,
      ready: condition('Ready')?.reason,
    }).toEqual({
      isHealed: true,
      image: 'windlass-test/web:1',
      data: 'archived',
      revision: planned.plan.commit,
      ready: 'Held',
    });
  };
  return { sim, controller, isRunning, expectHealed };
}

describe('a restored stack', () => {
  it.each(['kill', 'remove'] as const)('is healed after a %s of its container', async (action) => {
    const { sim, controller, expectHealed } = await setUp();
    await sim.run(controller.start());
    await expectHealed();
    sim.world[action](CONTAINER);
    await expectHealed();
  });

  it('is healed by a single pass', async () => {
    const { sim, controller, isRunning, expectHealed } = await setUp();
    sim.world.remove(CONTAINER);
    expect([await sim.run(controller.runOnce()), isRunning()]).toEqual([[], true]);
    await expectHealed();
  });

  it('is healed again after a heal failed', async () => {
    const { sim, controller, expectHealed } = await setUp();
    sim.world.remove(CONTAINER);
    sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'));
    await sim.run(controller.start());
    await expectHealed();
    expect(sim.deps.store.runs({ stack: 'shop', limit: 2 })).toMatchObject([
      { operation: 'heal', outcome: 'succeeded' },
      { operation: 'heal', outcome: 'failed' },
    ]);
  });

  it.each(['suspended', 'stopped', 'drift: warn'] as const)('is not healed while it is %s', async (kind) => {
    const { sim, controller, isRunning } = await setUp(kind === 'drift: warn' ? kind : '');
    if (kind !== 'drift: warn')
      sim.deps.store.putHold('shop', { kind, reason: '', sinceMs: 0, untilMs: 0, service: '' });
    await sim.run(controller.start());
    sim.world.kill(CONTAINER);
    await sim.run(sim.clock.sleep(30_000));
    expect(isRunning()).toBe(false);
  });
});
