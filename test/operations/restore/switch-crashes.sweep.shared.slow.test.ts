// Interrupts the switch to restored data at every step, on the simulator.
import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { CrashingProcess, faultOf } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import {
  deployShop,
  expectEnd,
  expectNoUserOfMixture,
  failAfterWrites,
  failDeploy,
  getRecord,
  plan,
  readFile,
  resume,
  run,
  undoneFolder,
  worlds,
} from './switch-fixture.ts';

describe.each(['rename', 'copy'] as const)('a %s that is interrupted at every step', (method) => {
  /** Returns the numbers of the calls that the journal is in `phase` for, with a switch that has begun. */
  async function listCalls(phase: 'booted' | 'back'): Promise<readonly { at: number; name: string }[]> {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.restart();
    const calls: { at: number; name: string }[] = [];
    world.process.onMutation = (name) => {
      const record = getRecord(world);
      const isCounted = !record?.switch?.isUndone || /^(payloads|runtime)\./.test(name);
      if (record?.phase === phase && isCounted) calls.push({ at: world.process.calls, name });
    };
    if (phase === 'back') failDeploy(world);
    await run(world, planned).catch(() => {});
    expect(calls.map(({ name }) => name)).toContain(`payloads.${method}Data`);
    // The calls that move data are always in the sample.
    return sweep(calls, ({ name }, index) => name === `payloads.${method}Data` || index % 21 === 0);
  }

  it.each([
    ['switch', 'booted', 'done'],
    ['rollback', 'back', 'failed'],
  ] as const)('completes its %s after a crash', { tags: 'release-too', timeout: 600_000 }, async (_, phase, end) => {
    for (const { at } of await listCalls(phase)) {
      const { world, archive } = await deployShop(method);
      const planned = await plan(world, { archive });
      world.restart(new CrashingProcess(at));
      if (phase === 'back') failDeploy(world);
      await expect(run(world, planned)).rejects.toThrow();
      world.restart();
      expectNoUserOfMixture(world);
      world.process.onMutation = () => expectNoUserOfMixture(world);
      // The data is kept if the crash came before the journal had stored that nothing has started.
      const undone = getRecord(world)?.hasStarted ? 'archived data' : undefined;
      await resume(world).catch((error: Fault) => expect([at, error.code]).toEqual([at, 'COMPOSE_FAILED']));
      expectEnd(world, end, undone);
      worlds.pop()?.dispose();
    }
  });

  it('keeps the writes of the restored stack through a crash of its rollback', {
    tags: 'release-too',
    timeout: 600_000,
  }, async () => {
    const counting = await deployShop(method);
    const counted = await plan(counting.world, { archive: counting.archive });
    const calls: { at: number; name: string }[] = [];
    counting.world.restart();
    failAfterWrites(counting.world, (name) => {
      const record = getRecord(counting.world);
      if (record?.phase === 'back' && (!record.switch?.isUndone || name.startsWith('payloads.')))
        calls.push({ at: counting.world.process.calls, name });
    });
    await faultOf(run(counting.world, counted));
    for (const { at } of sweep(calls, ({ name }, index) => name === `payloads.${method}Data` || index % 21 === 0))
      for (const when of sweep(['before', 'after'], ['after'])) {
        const { world, archive } = await deployShop(method);
        const planned = await plan(world, { archive });
        world.restart(new CrashingProcess(at, when));
        failAfterWrites(world);
        await expect(run(world, planned)).rejects.toThrow();
        world.restart();
        expect([at, (await faultOf(resume(world))).code]).toEqual([at, 'HOOK_FAILED']);
        expectEnd(world, 'failed', 'late order');
        expect(readFile(`${undoneFolder(world)}/content`)).toBe('late conf');
        worlds.pop()?.dispose();
      }
  });

  it('rolls back after an error', { tags: 'release-too', timeout: 600_000 }, async () => {
    for (const { at } of sweep(await listCalls('booted'), everyNth(2))) {
      const { world, archive } = await deployShop(method);
      const planned = await plan(world, { archive });
      world.restart();
      world.process.onMutation = () => {
        expectNoUserOfMixture(world);
        if (world.process.calls === at) throw new Fault('PAYLOAD_NO_SPACE', 'the disk is full');
      };
      expect([at, (await faultOf(run(world, planned))).code]).toEqual([at, 'PAYLOAD_NO_SPACE']);
      expectEnd(world, 'failed');
      worlds.pop()?.dispose();
    }
  });
});
