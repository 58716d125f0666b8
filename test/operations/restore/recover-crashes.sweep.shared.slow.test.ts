// Crashes a group recovery at many points, on the simulator.
import { describe, expect, it } from 'vitest';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { CrashingProcess } from '../../sim/restore-world.ts';
import { bySuite } from '../../sweep.ts';
import { APPS, container, deployShop, listHoldReasons, planned, run } from './recover-fixture.ts';

describe('an interrupted recovery', () => {
  const TWO = ['pg', 'api'];
  it('is completed after a crash without restoring any stack twice', {
    tags: 'release-too',
    timeout: 120_000,
  }, async () => {
    const counting = await deployShop(APPS, TWO);
    const process = new CrashingProcess();
    const plan = await planned(counting.world, { archive: counting.archive, stacks: TWO });
    counting.world.restart(process);
    await run(counting.world, plan);
    const points = process.calls;
    expect(points).toBeGreaterThanOrEqual(60);
    for (let call = 1; call <= points; call += bySuite({ ci: 33, release: 11 })) {
      const { world, archive } = await deployShop(APPS, TWO);
      const again = await planned(world, { archive, stacks: TWO });
      const crashing = new CrashingProcess(call, Math.floor(call / 11) % 2 === 0 ? 'before' : 'after');
      world.restart(crashing);
      await run(world, again).then(
        () => {},
        () => {},
      );
      world.restart();
      await run(world, again).catch((error) => {
        throw new Error(`at ${call} (${crashing.callLog.at(-1)}): ${error}`, { cause: error });
      });
      expect(listUnfinishedRestores(world.sim.deps)).toEqual([]);
      for (const stack of TWO) {
        expect(world.readMount(container(stack), '/data'), `at ${call}`).toBe(`old ${stack}`);
        expect(world.sim.world.engine.volumes.has(`${stack}_data_g2`)).toBe(false);
        expect(listHoldReasons(world, stack)).toEqual([expect.stringMatching(/^restored from archive/)]);
      }
    }
  });
});
