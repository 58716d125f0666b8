// Tests a resync during which a restore ends.
import { expect, it, onTestFinished, vi } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import type { RestoreRecord } from '../../src/state/records/restore.ts';
import * as unfinished from '../../src/state/unfinished-restores.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

it('does not report the finished restore as a hold', async () => {
  const sim = new SimEnvironment();
  const { deps } = sim;
  const controller = new Controller({ deps, pollMs: 1_000, intervalMs: 5_000, log: () => {} });
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await sim.run(controller.stop());
    sim.dispose();
  });
  sim.source.push({ 'shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n' });
  await sim.run(controller.start());
  await sim.run(sim.clock.sleep(60_000));

  // A resync lists the holds and then the restores, so only it sees this restore as unfinished.
  const restore = { id: 'r1', startedAtMs: 1, endedAtMs: 0, plan: { target: 'shop' } } as RestoreRecord;
  const list = vi.spyOn(unfinished, 'listUnfinishedRestores');
  const allHolds = deps.store.allHolds.bind(deps.store);
  vi.spyOn(deps.store, 'allHolds').mockImplementationOnce(() => {
    list.mockReturnValueOnce([restore]);
    return allHolds();
  });
  await sim.run(sim.clock.sleep(20_000));
  expect(list).toHaveReturnedWith([restore]);
  expect(deps.store.events({}).filter(({ reason }) => reason === 'Held')).toEqual([]);
});
