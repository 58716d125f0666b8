// Tests the timelines of backups on the simulated engine, with a real archive store.
import { expect, it, onTestFinished, vi } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { Fault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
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

it('is failing after a failed manual backup, and takes no safety archive for a backup', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const archives = new SimArchives(sim);
  const app = new App(sim.deps);
  sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE });
  await sim.apply();
  archives.volumes.set('shop_data', { orders: 'three' });
  const readTimeline = async () => (await sim.run(app.backups.timeline({ stack: 'shop' }))).stacks[0]!;
  const backUp = async (purpose: 'backup' | 'safety') => {
    await sim.run(sim.clock.sleep(60_000));
    return sim.run(backup(sim.ctx, 'shop', { signal: QUIET_CALL.signal, purpose }));
  };
  await backUp('backup');
  const { lastBackupMs } = await readTimeline();
  expect(lastBackupMs).toBe(sim.deps.state.stack.lastBackups.get('shop')?.atMs);

  archives.broken.set('shop_data', new Fault('FILES_FAILED', 'the disk is gone'));
  await expect(backUp('backup')).rejects.toThrow();
  archives.broken.clear();
  await backUp('safety');
  const failing = await readTimeline();
  expect(failing.archives).toHaveLength(2);
  expect(failing.lastBackupMs).toBe(lastBackupMs);
  expect(failing.protection?.state).toBe('failing');
  expect(failing.failure).toContain('the disk is gone');
  expect((await sim.run(app.stacks.get({ stack: 'shop' }))).protection).toEqual(failing.protection);

  await backUp('backup');
  const repaired = await readTimeline();
  expect(repaired.protection?.state).toBe('ok');
  expect(repaired.failure).toBeNull();
});
