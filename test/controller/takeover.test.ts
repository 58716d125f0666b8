// A controller that another one has replaced stops, and leaves its successor's claim alone.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const SUCCESSOR = { owner: 'other', sinceMs: 1, beatMs: 1 };

async function startController() {
  const sim = new SimEnvironment();
  sim.source.push({ 'README.md': 'an empty fleet' });
  const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
  onTestFinished(async () => {
    await sim.run(controller.stop());
    sim.dispose();
  });
  await sim.run(controller.start());
  return { sim, controller, heartbeat: sim.deps.state.controller.heartbeat };
}

describe("the controller's lease", () => {
  it('is lost at the first heartbeat after a takeover', async () => {
    const { sim, controller, heartbeat } = await startController();
    heartbeat.put(SUCCESSOR);
    await sim.clock.advance(10_000);
    expect(controller.replaced.reason).toMatchObject({ code: 'LOCK_HELD', data: { lostLease: 'controller' } });
    await sim.run(controller.stop());
    expect(heartbeat.get()).toEqual(SUCCESSOR);
  });

  it('stops a deploy between two heartbeats', async () => {
    const { sim, controller, heartbeat } = await startController();
    const deploying = Promise.withResolvers<void>();
    const up = sim.deps.engine.up.bind(sim.deps.engine);
    sim.deps.engine.up = (input) => {
      heartbeat.put(SUCCESSOR);
      deploying.resolve();
      return up(input);
    };
    sim.source.push({ 'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n' });
    await sim.run(Promise.all([controller.refresh('test'), deploying.promise]));
    await sim.run(controller.stop());
    expect(controller.replaced.aborted).toBe(true);
    expect(sim.deps.store.applied('shop')).toBeNull();
    expect(sim.deps.store.attempt('shop')).toMatchObject({ lastFault: null });
    expect(sim.deps.store.leases()).toEqual([]);
  });

  it('is kept while the heartbeat cannot be written', async () => {
    const { sim, controller, heartbeat } = await startController();
    const put = vi.spyOn(heartbeat, 'put').mockImplementation(() => {
      throw new Error('the disk is full');
    });
    await sim.clock.advance(60_000);
    expect(put.mock.calls.length).toBeGreaterThan(1);
    expect(controller.replaced.aborted).toBe(false);
  });
});
