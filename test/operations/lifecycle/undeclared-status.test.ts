// The status of a removed stack is deleted if it was never deployed, and kept while it may have resources.
import { afterEach, describe, expect, it } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { FLEET } from '../../../src/core/state/stack-id.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const web = 'services:\n  web:\n    image: windlass-test/busybox:1\n';
const TABS = 'services:\n\tweb:\n\t\timage: x\n';

describe('a stack that was removed from git', () => {
  const sims: SimEnvironment[] = [];
  afterEach(() => {
    for (const sim of sims.splice(0)) sim.dispose();
  });
  const open = (): SimEnvironment => {
    const sim = new SimEnvironment();
    sims.push(sim);
    return sim;
  };
  const listStatusNames = (sim: SimEnvironment) => [...sim.deps.store.allConditions().keys()].sort();

  it('is dropped from the status by the controller if it was never deployed', async () => {
    const sim = open();
    sim.source.push({ 'stacks/shop/compose.yaml': web, 'stacks/ghost/compose.yaml': TABS });
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    try {
      const until = async (names: readonly string[]): Promise<void> => {
        for (let tries = 0; tries < 100 && String(listStatusNames(sim)) !== String(names); tries++)
          await sim.run(sim.clock.sleep(500));
        expect(listStatusNames(sim)).toEqual(names);
      };
      await until([FLEET, 'ghost', 'shop']);
      sim.source.push({ 'stacks/ghost': null });
      await until([FLEET, 'shop']);
    } finally {
      await sim.run(controller.stop());
    }
  });

  it('is uninstalled after another process releases its lease, without reporting a failure', async () => {
    const sim = open();
    sim.source.push({ 'stacks/shop/compose.yaml': web, 'stacks/away/compose.yaml': web });
    expect((await windlass(sim, ['apply', '--yes'])).code).toBe(0);
    sim.source.push({ 'stacks/away': null });
    sim.deps.store.acquire('stack/away', 'elsewhere:1', 20_000, sim.clock.nowMs());
    const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    try {
      await sim.run(sim.clock.sleep(10_000));
      expect(listStatusNames(sim)).toContain('away');
      for (let tries = 0; tries < 60 && listStatusNames(sim).includes('away'); tries++)
        await sim.run(sim.clock.sleep(1_000));
      const reasons = sim.deps.store.events({ stack: 'away', limit: 9 }).map((event) => event.reason);
      expect(reasons).toContain('Uninstalled');
      expect(reasons).not.toContain('UninstallFailed');
    } finally {
      await sim.run(controller.stop());
    }
  });

  it('is dropped by the next apply, unless the fleet is invalid or the stack is suspended', async () => {
    const sim = open();
    const apply = () => windlass(sim, ['apply', '--yes']);
    sim.source.push({ 'stacks/shop/compose.yaml': web, 'stacks/ghost/compose.yaml': TABS });
    expect((await apply()).code).toBe(1);
    sim.source.push({ 'stacks/ghost': null, 'fleet.yaml': 'nonsense: true\n' });
    await apply();
    expect(listStatusNames(sim)).toContain('ghost');
    sim.source.push({ 'fleet.yaml': null });
    const hold = { kind: 'suspended', reason: 'soon', sinceMs: 0, untilMs: 0, service: '' } as const;
    sim.deps.store.putHold('ghost', hold);
    await apply();
    expect(listStatusNames(sim)).toContain('ghost');
    sim.deps.store.deleteHold('ghost', 'suspended', '');
    expect((await apply()).code).toBe(0);
    expect(listStatusNames(sim)).toEqual(['shop']);
  });

  it('keeps its status until it is uninstalled, if it was deployed before it became invalid', async () => {
    const sim = open();
    const apply = () => windlass(sim, ['apply', '--yes', '--no-prune']);
    sim.source.push({ 'stacks/shop/compose.yaml': web, 'stacks/ghost/compose.yaml': web });
    expect((await apply()).code).toBe(0);
    sim.source.push({ 'stacks/ghost/compose.yaml': TABS });
    await apply();
    sim.source.push({ 'stacks/ghost': null });
    await apply();
    expect(listStatusNames(sim)).toContain('ghost');
    const { code, err } = await windlass(sim, ['apply', '--yes']);
    expect([code, err]).toEqual([0, expect.stringContaining('uninstalled ghost')]);
    expect(listStatusNames(sim)).toEqual(['shop']);
  });
});
