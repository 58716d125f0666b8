// Tests what the controller reports about a stack while it is restored, and as its restore ends.
import { expect, it, onTestFinished, vi } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { Fault } from '../../src/core/fault.ts';
import { acquireLeases } from '../../src/state/leases.ts';
import type { RestoreRecord } from '../../src/state/records/restore.ts';
import * as unfinished from '../../src/state/unfinished-restores.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { OutageFleet } from './notifications/outage-fleet.ts';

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

it('reports neither a failure nor an outage while a restore has moved what the stack needs', async () => {
  const fleet = new OutageFleet();
  onTestFinished(() => fleet.dispose());
  await fleet.install();
  const { deps, world } = fleet.sim;
  const restore = { id: 'r1', startedAtMs: 1, endedAtMs: 0, plan: { target: 'shop' } } as RestoreRecord;
  const lease = acquireLeases(deps, ['shop']);
  deps.state.request.restores.put('r1', restore);
  world.failNext('resolve', new Fault('FILES_FAILED', 'the folder is gone'), 100);
  fleet.push(fleet.shop({ version: 2 }));
  world.remove('shop-web-1');
  await fleet.pass(30_000);
  expect([fleet.readReady()?.reason, fleet.readHealthy()?.status, fleet.take()]).toEqual(['Held', 'Unknown', []]);
  expect(deps.store.events({}).filter(({ level }) => level !== 'info')).toEqual([]);
  lease.release();
});
