// Crashes a deploy at every engine call, on the simulator.
import { describe, expect, it } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { countTo, everyNth, sweep } from '../../sweep.ts';

const twoServices = (image = 'windlass-test/busybox:1') =>
  `services:\n  web:\n    image: ${image}\n  side:\n    image: windlass-test/busybox:1\n`;

describe('a crash of the controller', () => {
  it('at any engine call of a rollout is repaired by the next run, which leaves external containers alone', {
    tags: 'release-too',
    timeout: 60_000,
  }, async () => {
    const count = async (sim: SimEnvironment): Promise<number> => {
      sim.source.push({ 'stacks/shop/compose.yaml': twoServices(), 'stacks/blog/compose.yaml': twoServices() });
      await sim.apply();
      sim.source.push({
        'stacks/shop/compose.yaml': `${twoServices('windlass-test/web:1')}networks: {back: {}}\n`,
        'stacks/blog/compose.yaml': twoServices('windlass-test/web:2'),
      });
      const before = sim.world.count();
      await sim.apply();
      return sim.world.count() - before;
    };
    const probe = new SimEnvironment();
    const calls = await count(probe);
    probe.dispose();
    expect(calls).toBeGreaterThan(5);
    for (const callNumber of sweep(countTo(calls), everyNth(3)))
      for (const when of ['before', 'during', 'after'] as const) {
        const sim = new SimEnvironment(callNumber);
        try {
          const external = sim.world.addExternalContainer('stranger');
          sim.source.push({ 'stacks/shop/compose.yaml': twoServices(), 'stacks/blog/compose.yaml': twoServices() });
          await sim.apply();
          sim.source.push({
            'stacks/shop/compose.yaml': `${twoServices('windlass-test/web:1')}networks: {back: {}}\n`,
            'stacks/blog/compose.yaml': twoServices('windlass-test/web:2'),
          });
          sim.world.crashAt(callNumber, when);
          await sim.apply().catch(() => {});
          sim.crash();
          await sim.clock.advance(60_000);
          for (let tries = 0; tries < 3 && (await sim.apply()) !== null; tries++);
          expect(await sim.apply(), `crash ${when} call ${callNumber}`).toBeNull();
          expect(
            sim.world
              .containersOf('shop')
              .map((container) => [container.name, container.state])
              .sort(),
          ).toEqual([
            ['shop-side-1', 'running'],
            ['shop-web-1', 'running'],
          ]);
          expect(sim.world.container('stranger').id).toBe(external);
          expect(sim.deps.store.attempt('shop')).toBeNull();
        } finally {
          sim.dispose();
        }
      }
  });
});
