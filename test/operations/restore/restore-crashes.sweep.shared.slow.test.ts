// Crashes a restore and its rollback at many points, on the simulator.
import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { resumeRestore } from '../../../src/operations/restore/restore.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { CrashingProcess, crashPoints, never } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import {
  DOUBLE,
  deployShop,
  expectRestored,
  expectUnchanged,
  planned,
  QUIET_STACK,
  run,
  worlds,
} from './restore-fixture.ts';

/** The number of crash points for each kind of restore. */
const POINTS = 42;
describe('a crash', async () => {
  for (const [name, change] of [
    ['one boot', {}],
    ['two boots', DOUBLE],
  ] as const) {
    it(`at any point of a restore with ${name} ends with entirely old or entirely new data`, {
      tags: 'release-too',
      timeout: 600_000,
    }, async () => {
      const counting = await deployShop(change, QUIET_STACK);
      const process = new CrashingProcess();
      const plan = await planned(counting.world, { archive: counting.archive });
      counting.world.restart(process);
      await run(counting.world, plan);
      const all = crashPoints(process.callLog);
      expect(all.length).toBeGreaterThanOrEqual(POINTS);
      // Spread the points evenly, and alternate between crashing before and after the call.
      const points = Array.from({ length: POINTS }, (_, index) => all[Math.floor((index * all.length) / POINTS)]!);
      for (const [index, call] of sweep(points, everyNth(name === 'one boot' ? 5 : 15)).entries()) {
        const { world, archive } = await deployShop(change, QUIET_STACK);
        const again = await planned(world, { archive });
        const crashing = new CrashingProcess(call, index % 2 === 0 ? 'before' : 'after');
        world.restart(crashing);
        await run(world, again).then(
          () => {},
          () => {},
        );
        world.restart();
        for (const { id } of listUnfinishedRestores(world.sim.deps))
          await world.sim.run(resumeRestore(world.ctx, id, { signal: never, backup: world.backup })).catch((error) => {
            throw new Error(`at ${call} (${crashing.callLog.at(-1)}): ${error}`, { cause: error });
          });
        const record = world.sim.deps.state.request.restores.get('r1');
        try {
          if (record) {
            expect(record.phase).toBe('done');
            expectRestored(world, 'boot' in change ? '' : 'cache');
          } else expectUnchanged(world);
          expect(world.sim.world.containersOf('shop-boot1')).toEqual([]);
          expect(world.sim.deps.store.attempt('shop')).toBeNull();
        } catch (error) {
          throw new Error(`at ${call} of ${process.calls} (${crashing.callLog.at(-1)})`, { cause: error });
        }
        worlds.splice(worlds.indexOf(world), 1);
        world.dispose();
      }
    });
  }

  it('during a rollback never mixes old and new data', { tags: 'release-too', timeout: 600_000 }, async () => {
    const failing = async (crashing: CrashingProcess) => {
      const { world, archive } = await deployShop({}, QUIET_STACK);
      const plan = await planned(world, { archive });
      world.restart(crashing);
      world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
      await run(world, plan).catch(() => {});
      return world;
    };
    const counting = new CrashingProcess();
    await failing(counting);
    const from = counting.callLog.indexOf('runtime.up') + 1;
    expect(from).toBeGreaterThan(20);
    const points = crashPoints(counting.callLog).filter((call) => call >= from);
    for (const [index, call] of sweep(points, everyNth(15)).entries()) {
      const crashing = new CrashingProcess(call, index % 2 === 0 ? 'before' : 'after');
      const world = await failing(crashing);
      world.restart();
      for (const { id } of listUnfinishedRestores(world.sim.deps))
        await world.sim.run(resumeRestore(world.ctx, id, { signal: never, backup: world.backup })).catch(() => {});
      const record = world.sim.deps.state.request.restores.get('r1');
      try {
        // If the crash came before the failure was recorded, the resumed restore continues.
        if (record?.phase === 'done') expectRestored(world);
        else {
          expect(record?.phase).toBe('failed');
          expectUnchanged(world, record?.hasStarted ? ['shop_data_undone_g1'] : []);
        }
      } catch (error) {
        throw new Error(`at ${call} (${crashing.callLog.at(-1)})`, { cause: error });
      }
      worlds.splice(worlds.indexOf(world), 1);
      world.dispose();
    }
  });
});
