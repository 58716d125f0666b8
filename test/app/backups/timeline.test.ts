// Tests the timelines of backups on the simulated engine, with a real archive store.
import { expect, it, onTestFinished, vi } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { Fault } from '../../../src/core/fault.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { QUIET_CALL } from '../quiet-call.ts';

const COMPOSE =
  'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n';

it('lists archives and failed backups by stack, and keeps the failures when the store is unreadable', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const archives = new SimArchives(sim);
  const app = new App(sim.deps);
  sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE, 'stacks/wiki/compose.yaml': COMPOSE });
  const call = { ...QUIET_CALL, onPreview() {}, async confirm() {} };
  await sim.run(app.deployments.apply({ stacks: [], prune: false }, call));
  archives.volumes.set('shop_data', { orders: 'three' });
  const { archive } = await sim.run(app.backups.create({ stack: 'shop' }, call));
  const fault = new Fault('FILES_FAILED', 'the disk is gone');
  archives.broken.set('shop_data', fault);
  await expect(sim.run(app.backups.create({ stack: 'shop' }, call))).rejects.toThrow();

  const runs = [{ operation: 'backup', outcome: 'failed' }];
  expect(await sim.run(app.backups.timeline({}))).toMatchObject({
    stacks: [
      { stack: 'shop', archives: [{ id: archive }], archiveCount: 1, runs },
      { stack: 'wiki', isDeployed: true, status: null, archives: [], runs: [] },
    ],
    fault: null,
  });
  await expect(sim.run(app.backups.timeline({ stack: 'typo' }))).rejects.toMatchObject({ code: 'NOT_FOUND' });

  vi.spyOn(sim.deps.archives!.store, 'list').mockRejectedValue(fault);
  expect(await sim.run(app.backups.timeline({ stack: 'shop' }))).toMatchObject({
    stacks: [{ archives: [], runs }],
    fault: { code: 'FILES_FAILED' },
  });
});
