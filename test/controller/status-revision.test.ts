// The revision that conditions name when a commit arrives during a reconcile.
import { expect, it, onTestFinished } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const web = (image: string) => ({
  'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/${image}\n`,
});

it('does not report the error of an invalid commit against the commit that fixes it', async () => {
  const sim = new SimEnvironment();
  sim.source.push(web('busybox:1'));
  await sim.apply();
  const controller = new Controller({ deps: sim.deps, pollMs: 3_600_000, intervalMs: 3_600_000, log: () => {} });
  onTestFinished(async () => {
    await sim.run(controller.stop());
    sim.dispose();
  });
  await sim.run(controller.start());
  await sim.run(sim.clock.sleep(5_000));

  const { store } = sim.deps;
  const stalledAt = new Set();
  const putConditions = store.putConditions.bind(store);
  store.putConditions = (stack, conditions) => {
    for (const { type, status, revision } of conditions)
      if (stack === 'shop' && type === 'Stalled' && status === 'True') stalledAt.add(revision);
    putConditions(stack, conditions);
  };
  // The fix arrives while the reconcile of the invalid commit is observing the engine.
  const observe = sim.deps.engine.observe;
  sim.deps.engine.observe = async (options) => {
    if (Array.isArray(options.inspect) && options.inspect.includes('shop')) {
      sim.deps.engine.observe = observe;
      sim.source.push(web('busybox:2'));
      void controller.refresh('push');
      await sim.clock.sleep(1_000);
    }
    return observe(options);
  };
  sim.source.push({ 'stacks/shop/compose.yaml': 'services: [' });
  const invalid = await sim.source.fetch();
  await sim.run(controller.refresh('push'));
  await sim.run(sim.clock.sleep(10_000));

  expect([...stalledAt]).toEqual([invalid]);
  expect(sim.world.containersOf('shop').map(({ spec }) => spec.image)).toEqual(['windlass-test/busybox:2']);
});
