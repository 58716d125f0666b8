// Interrupts moves and recoveries between nodes at many points, on the simulator.
import { describe, expect, it } from 'vitest';
import { findReplacement } from '../../../src/operations/guards/blocking-states.ts';
import { stopReachableCopies } from '../../../src/operations/lifecycle/replaced-copies.ts';
import type { RequestOperation } from '../../../src/state/records/request-intent.ts';
import { CrashingProcess, never } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { breakTarget, Fleet, listInterruptionPoints, loseNode, NODES, samplePoints } from './move-to-node-fixture.ts';

describe('a move to another node', () => {
  describe.each([
    ['succeeds', () => {}, 'b'],
    ['fails late', breakTarget, 'a'],
  ] as const)('that %s', (_, prepare, survivor) => {
    const finish = async (fleet: Fleet, work: RequestOperation, context: string): Promise<void> => {
      for (const node of NODES) fleet.reboot(node);
      const outcome = await fleet.run(work).then(
        () => 'b',
        () => 'a',
      );
      expect(outcome, context).toBe(survivor);
      fleet.expectOnlyOn(survivor, context);
    };

    it('survives a kill and a reboot of both hosts at any point', {
      tags: 'release-too',
      timeout: 600_000,
    }, async () => {
      for (const call of sweep(await listInterruptionPoints(prepare), everyNth(2))) {
        const fleet = await Fleet.deploy();
        prepare(fleet);
        const work = await fleet.plan();
        const crashing = new CrashingProcess(call, call % 2 === 0 ? 'before' : 'after');
        await fleet.run(work, crashing).catch(() => {});
        await finish(fleet, work, `kill at ${call} ${crashing.callLog.at(-1)}`);
      }
    });

    it('waits out an outage of both nodes at any point', { tags: 'release-too', timeout: 600_000 }, async () => {
      for (const call of sweep(await listInterruptionPoints(prepare), (_, index) => index % 4 === 1)) {
        const fleet = await Fleet.deploy();
        prepare(fleet);
        const work = await fleet.plan();
        const cut = (now: number): void => {
          if (now === call) for (const node of NODES) fleet.engine(node).setReachable(false);
        };
        await fleet.run(work, undefined, cut).catch(() => {});
        for (const node of NODES) fleet.engine(node).setReachable(true);
        await finish(fleet, work, `cut at ${call}`);
      }
    });
  });
});

describe('a recovery onto another node', () => {
  it('survives a kill at any point, after which the old node returns', {
    tags: 'release-too',
    timeout: 600_000,
  }, async () => {
    const counting = new CrashingProcess();
    const first = await loseNode();
    await first.fleet.run(first.work, counting);
    for (const call of sweep(samplePoints(counting), everyNth(2))) {
      const { fleet, work } = await loseNode();
      const crashing = new CrashingProcess(call, call % 2 === 0 ? 'before' : 'after');
      await fleet.run(work, crashing).catch(() => {});
      fleet.engine('a').setReachable(true);
      await fleet.run(work);
      // The controller does this with each observation of the node.
      await fleet.world.sim.run(stopReachableCopies(fleet.world.ctx, never));
      fleet.reboot('a');
      expect(
        [fleet.listRunning(), fleet.readRows('b')[0], findReplacement(fleet.world.ctx.deps, 'shop@a')],
        `kill at ${call} ${crashing.callLog.at(-1)}`,
      ).toEqual([['b'], 'a0', 'shop@b']);
    }
  });
});
