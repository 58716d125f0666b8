// Tests that the controller retries a prune, and reports space that has not come back for days.
import { expect, it, onTestFinished, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { compose } from '../node-fleet.ts';
import { NotifyFleet } from './notify-fleet.ts';

it('warns once of space that is not freed, until its own retry frees it', async () => {
  const fleet = new NotifyFleet();
  onTestFinished(() => fleet.dispose());
  const receiver = fleet.addReceiver('all');
  new SimArchives(fleet.sim);
  const { state, clock, archives } = fleet.sim.deps;
  const sinceMs = clock.nowMs() - 3 * 86_400_000;
  const makeRetryDue = () => state.archive.unfreedSpace.put('/', { sinceMs, triedAtMs: sinceMs, reason: 'killed' });
  const listAlerts = () => receiver.delivered.filter(({ topic }) => topic === 'disk');
  const collect = vi.spyOn(archives!.store, 'collect').mockRejectedValueOnce(new Fault('REPOSITORY_LOCKED', 'locked'));
  makeRetryDue();
  fleet.push({ 'stacks/shop/compose.yaml': compose() });
  await fleet.start();
  await fleet.wait(16 * 60_000);
  expect(collect).toHaveBeenCalledTimes(1);
  expect(listAlerts()).toMatchObject([{ status: 'firing', level: 'warning', reason: 'SpaceNotFreed' }]);
  makeRetryDue();
  await fleet.wait(2 * 60_000);
  expect(listAlerts().map(({ status }) => status)).toEqual(['firing', 'resolved']);
});
