// Kills a partial restore with hooks at each step, on the simulator.
import { expect, it } from 'vitest';
import { CrashingProcess, crashPoints } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { deployWithHooks, execute, HOOK_PHASES, planWork, readData, restoreOnly, TODAY } from './partial-fixture.ts';
import { worlds } from './restore-fixture.ts';

it('runs each hook once, and keeps what it overwrites, after a kill at any step', {
  tags: 'release-too',
  timeout: 900_000,
}, async () => {
  const restoreWith = async (process: CrashingProcess): Promise<void> => {
    const { world, archive, jobs } = await deployWithHooks();
    const work = await planWork(world, { archive, only: ['db'], hooks: 'run' });
    world.restart(process);
    await execute(world, work).catch(() => {});
    world.restart();
    await execute(world, work);
    expect(jobs.map(({ phase }) => phase)).toEqual(HOOK_PHASES);
    expect(readData(world)).toEqual({ ...TODAY, rows: 'old rows', uploads: 'migrated' });
    await restoreOnly(
      world,
      world.sim.deps.state.request.restores.get('r1')!.safetyArchive!,
      ['rows', 'uploads'],
      'undo',
    );
    expect(readData(world)).toEqual(TODAY);
    worlds.pop()?.dispose();
  };
  const counting = new CrashingProcess();
  await restoreWith(counting);
  for (const call of sweep(crashPoints(counting.callLog), everyNth(51)))
    await restoreWith(new CrashingProcess(call, 'after')).catch((cause: unknown) => {
      throw new Error(`after call ${call} (${counting.callLog[call - 1]})`, { cause });
    });
});
