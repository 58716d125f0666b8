// Crashes clones and moves at many points, on the simulator.
import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { unquiesceStack } from '../../../src/operations/lifecycle/quiesce.ts';
import { runClone } from '../../../src/operations/restore/clone/clone.ts';
import { listQuiescedStacks } from '../../../src/state/stops.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { CrashingProcess, never, type RestoreWorld } from '../../sim/restore-world.ts';
import { bySuite } from '../../sweep.ts';
import {
  crashAndResume,
  deployShop,
  FILES,
  getSourceState,
  listPhases,
  listQuiesceKeys,
  planned,
  realBackup,
  run,
  STACK,
  STRIDE,
  worlds,
} from './clone-fixture.ts';

describe('an interrupted clone', () => {
  it('is completed by the next process, wherever it crashed', { tags: 'release-too', timeout: 240_000 }, async () => {
    const counting = await deployShop();
    const process = new CrashingProcess();
    const plan = await planned(counting);
    counting.restart(process);
    await run(counting, plan);
    for (let call = 2; call <= process.calls; call += bySuite({ ci: 5 * STRIDE, release: STRIDE })) {
      const world = await crashAndResume(call);
      expect(listPhases(world)).toEqual(['pre_clone', 'post_clone']);
      expect(world.readMount('shop2-web-1', '/data'), `at ${call}`).toBe('live data');
      expect(world.readMount('shop-web-1', '/data')).toBe('live data');
      expect([...world.sim.deps.store.values('hook-run/').keys()]).toEqual([]);
    }
  });
});

describe('a move', () => {
  const request = { kind: 'Move' as const };

  it.each([
    ['loses no write of the source, wherever it crashes', false],
    ['that fails leaves the source running, wherever it crashes', true],
  ])('%s', { tags: 'release-too', timeout: 240_000 }, async (_, isFailing) => {
    // This test is about the data, so the stack has no hooks.
    const quiet = { ...FILES, 'stacks/shop/stack.yaml': STACK };
    const failing = (world: RestoreWorld): void => {
      if (isFailing) world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    };
    const counting = await deployShop(quiet);
    const process = new CrashingProcess();
    const plan = await planned(counting, request);
    counting.restart(process);
    failing(counting);
    await run(counting, plan, { backUpSource: realBackup(counting) }).catch(() => {});
    expect(process.calls).toBeGreaterThanOrEqual(40);
    for (let call = 1; call <= process.calls; call += bySuite({ ci: 3 * STRIDE, release: STRIDE })) {
      const world = await deployShop(quiet);
      const same = await planned(world, request);
      const crashing = new CrashingProcess(call, Math.floor(call / STRIDE) % 2 === 0 ? 'before' : 'after');
      world.restart(crashing);
      failing(world);
      await run(world, same, { backUpSource: realBackup(world) }).catch(() => {});
      const why = `at ${call} (${crashing.callLog.at(-1)})`;
      world.restart();
      // Recover as a starting controller does.
      for (const stack of listQuiescedStacks(world.ctx.deps))
        await world.sim.run(unquiesceStack(world.ctx, stack, { signal: never }));
      if (getSourceState(world) === 'running') world.data.set('shop_data', 'written since');
      const failed = await world.sim
        .run(
          runClone(world.ctx, same, {
            signal: never,
            backup: world.backup,
            id: 'q1',
            backUpSource: realBackup(world),
          }),
        )
        .then(
          () => null,
          (error: unknown) => error,
        );
      expect(listUnfinishedRestores(world.sim.deps), why).toEqual([]);
      expect(listQuiesceKeys(world), why).toEqual([]);
      const { store } = world.sim.deps;
      if (failed !== null || store.applied('shop2') === null) {
        expect(isFailing ? '' : String(failed), why).toBe('');
        expect(getSourceState(world), why).toBe('running');
        expect(store.holds('shop'), why).toEqual([]);
        expect(world.sim.world.containersOf('shop2'), why).toEqual([]);
      } else {
        expect(world.readMount('shop2-web-1', '/data'), why).toBe(world.data.get('shop_data'));
        expect(world.sim.world.containersOf('shop'), why).toEqual([]);
        expect(
          store.holds('shop').map((hold) => hold.reason),
          why,
        ).toEqual([expect.stringMatching(/moved to shop2: /)]);
      }
      worlds.splice(worlds.indexOf(world), 1);
      world.dispose();
    }
  });
});
