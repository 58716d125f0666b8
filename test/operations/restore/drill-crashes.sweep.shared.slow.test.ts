// Crashes a drill at many points, on the simulator.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { abandonInterruptedDrills, cleanUpInterruptedDrills } from '../../../src/operations/restore/drill/clean-up.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { CrashingProcess, never } from '../../sim/restore-world.ts';
import { bySuite } from '../../sweep.ts';
import { captureState, deployShop, run, worlds } from './drill-fixture.ts';

describe('an interrupted drill', () => {
  it('is cleaned up by the next process without affecting live stacks', {
    tags: 'release-too',
    timeout: 240_000,
  }, async () => {
    const counting = await deployShop();
    const process = new CrashingProcess();
    counting.world.restart(process);
    await run(counting.world);
    const points = process.calls;
    expect(points).toBeGreaterThanOrEqual(60);
    for (let call = 1; call <= points; call += bySuite({ ci: 35, release: 7 })) {
      const { world } = await deployShop();
      const before = captureState(world);
      const crashing = new CrashingProcess(call, Math.floor(call / 7) % 2 === 0 ? 'before' : 'after');
      world.restart(crashing);
      await run(world).then(
        () => {},
        () => {},
      );
      world.restart();
      const label = `at ${call} (${crashing.callLog.at(-1)})`;
      // A starting controller must resume neither the drill's restores nor its hooks.
      abandonInterruptedDrills(world.sim.deps);
      expect(listUnfinishedRestores(world.sim.deps), label).toEqual([]);
      await world.sim.run(cleanUpInterruptedDrills(world.ctx, never));
      expect(captureState(world), label).toEqual(before);
      expect(existsSync(join(world.sim.dir, 'stacks', 'api-drill')), label).toBe(false);
      if (call % 4 === 0) expect((await run(world)).outcome, label).toBe('verified');
      worlds.splice(worlds.indexOf(world), 1);
      world.dispose();
    }
  });
});
