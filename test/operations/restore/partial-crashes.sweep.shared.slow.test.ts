// Kills a partial restore, its safety archive and its rollback at each step, on the simulator.
import { expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { CrashingProcess, crashPoints } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { deployPrograms, execute, observe, planWork, readData, restoreOnly, TODAY } from './partial-fixture.ts';
import { worlds } from './restore-fixture.ts';

async function runUntilCrash(process: CrashingProcess, fails: boolean) {
  const { world, archive } = await deployPrograms();
  const work = await planWork(world, { archive, only: ['db'] });
  const before = { radio: await observe(world, 'radio'), revision: world.sim.deps.store.applied('shop')?.revision };
  world.restart(process);
  if (fails) world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
  await execute(world, work).catch(() => {});
  world.restart();
  return { world, work, before };
}

async function expectNoLoss(process: CrashingProcess, fails: boolean): Promise<void> {
  const { world, work, before } = await runUntilCrash(process, fails);
  expect(process.hasCrashed).toBe(true);
  await execute(world, work).catch((error: unknown) => expect(fails, String(error)).toBe(true));
  const { store, state } = world.sim.deps;
  const { phase, safetyArchive } = state.request.restores.get('r1')!;
  // If the kill came before the failure was recorded, the resumed restore succeeds.
  expect(fails ? ['done', 'failed'] : ['done']).toContain(phase);
  expect(readData(world)).toEqual(phase === 'done' ? { ...TODAY, rows: 'old rows' } : TODAY);
  expect(await observe(world, 'radio')).toEqual(before.radio);
  for (const service of ['db', 'web'])
    expect(await observe(world, service)).toMatchObject({ state: 'running', restart: 'always' });
  expect(store.applied('shop')?.revision).toBe(before.revision);
  expect(store.holds('shop')).toEqual([]);
  expect(store.attempt('shop')).toBeNull();
  if (phase === 'done') await restoreOnly(world, safetyArchive!, ['rows'], 'undo');
  expect(readData(world)).toEqual(TODAY);
  worlds.pop()?.dispose();
}

it.each([
  { name: 'a partial restore', fails: false },
  { name: 'the rollback of a partial restore', fails: true },
])('loses nothing to a kill at any step of $name', { tags: 'release-too', timeout: 900_000 }, async ({ fails }) => {
  const counting = new CrashingProcess();
  await runUntilCrash(counting, fails);
  const first = fails ? counting.callLog.indexOf('runtime.up') + 1 : 1;
  const points = crashPoints(counting.callLog).filter((call) => call >= first);
  expect(points.length).toBeGreaterThan(20);
  const kills = points.flatMap((call) => (['before', 'after'] as const).map((when) => ({ call, when })));
  for (const { call, when } of sweep(kills, everyNth(fails ? 17 : 51)))
    await expectNoLoss(new CrashingProcess(call, when), fails).catch((cause: unknown) => {
      throw new Error(`${when} call ${call} (${counting.callLog[call - 1]})`, { cause });
    });
});
