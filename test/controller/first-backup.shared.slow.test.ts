// The backup that a stack without an archive gets ahead of its schedule, with a simulated clock and real archive files.
import { expect, it, onTestFinished, vi } from 'vitest';
import { skipFirstBackups } from '../../src/app/protect/first-backups.ts';
import { Controller } from '../../src/controller/controller.ts';
import { Fault } from '../../src/core/fault.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { getBackupStatus } from '../../src/operations/backup/backup-schedule.ts';
import { recordCurrentNeeds } from '../../src/operations/protection/record-needs.ts';
import { SimArchives } from '../sim/sim-archives.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const MINUTE = 60_000;
const STATELESS = 'services:\n  web:\n    image: windlass-test/busybox:1\n';
const COMPOSE = `${STATELESS}    volumes: ["data:/data"]\nvolumes: { data: {} }\n`;
const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
/** The simulated clock starts at midnight. */
const FLEET = 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { backup: { schedule: "0 23 * * *" } }\n';
const SHOP = { 'fleet.yaml': FLEET, 'shop/compose.yaml': COMPOSE };

async function deploy(files: Readonly<Record<string, string>> = SHOP) {
  const sim = new SimEnvironment();
  const archives = new SimArchives(sim);
  let controller: Controller | undefined;
  const stop = async () => controller && (await sim.run(controller.stop()));
  onTestFinished(async () => {
    await stop();
    sim.dispose();
  });
  for (const name of ['shop', 'blog']) archives.volumes.set(`${name}_data`, { file: name });
  sim.source.push(files);
  await sim.apply();
  await recordCurrentNeeds(sim.ctx);
  return {
    sim,
    archives,
    /** Starts a new controller, and lets it run. */
    async run(minutes: number): Promise<void> {
      await stop();
      controller = new Controller({ deps: sim.deps, pollMs: 60 * MINUTE, intervalMs: 60 * MINUTE, log() {} });
      await sim.run(controller.start());
      await sim.clock.advance(minutes * MINUTE);
    },
    listBackups: (stack = 'shop') =>
      sim.deps.store
        .runs({ stack })
        .filter(({ operation, trigger }) => operation === 'backup' && trigger === 'schedule'),
  };
}

it('is taken once, five minutes after the deploy, also across restarts of the controller', async () => {
  const { run, listBackups } = await deploy();
  await run(4);
  expect(listBackups()).toEqual([]);
  await run(2);
  expect(listBackups()).toMatchObject([{ outcome: 'succeeded' }]);
  await run(8);
  expect(listBackups()).toHaveLength(1);
});

it.each([
  ['by default', '', 5],
  ['with more time', 'firstBackupAfter: 20m', 20],
  ['behind a closed window', 'windows: [{ allow: "30 0 * * *", duration: 10m }]', 30],
])('is the next backup in the status, %s', async (_, settings, minutes) => {
  const { sim, run, listBackups } = await deploy();
  sim.source.push({ 'shop/stack.yaml': STACK + settings });
  await run(1);
  const { nextMs, isAheadOfSchedule } = getBackupStatus(sim.ctx, 'shop')!;
  expect(isAheadOfSchedule).toBe(true);
  await sim.clock.advance((minutes + 1) * MINUTE);
  expect(Math.abs(listBackups()[0]!.startedAtMs - nextMs!)).toBeLessThan(MINUTE);
  expect(new Date(getBackupStatus(sim.ctx, 'shop')!.nextMs!).getUTCHours()).toBe(23);
});

it('follows a schedule that is added later', async () => {
  const { sim, run, listBackups } = await deploy({ 'shop/compose.yaml': COMPOSE });
  await sim.clock.advance(60 * MINUTE);
  sim.source.push(SHOP);
  await run(4);
  expect(listBackups()).toEqual([]);
  await sim.clock.advance(3 * MINUTE);
  expect(listBackups()).toHaveLength(1);
});

it('stops no service again for a full store until that store has gained room', async () => {
  const { sim, run, listBackups } = await deploy();
  const { store } = sim.deps.archives!;
  const freeBytes = vi.spyOn(store, 'freeBytes').mockResolvedValue(0);
  vi.spyOn(store, 'putManifest').mockRejectedValueOnce(new Fault('ARCHIVE_NO_SPACE', 'full'));
  await run(10);
  expect(listBackups()).toMatchObject([{ outcome: 'failed' }]);
  freeBytes.mockResolvedValue(1024 ** 3);
  await sim.clock.advance(2 * MINUTE);
  expect(listBackups()).toMatchObject([{ outcome: 'succeeded' }, { outcome: 'failed' }]);
});

it('goes first for the stack that is most overdue', async () => {
  const earlier = `${STACK}backup: { schedule: "0 22 * * *" }`;
  const { sim, run, listBackups } = await deploy({ ...SHOP, 'shop/stack.yaml': earlier, 'blog/compose.yaml': COMPOSE });
  await sim.clock.advance(24 * 60 * MINUTE);
  await run(2);
  expect(listBackups('shop')[0]!.startedAtMs).toBeLessThan(listBackups('blog')[0]!.startedAtMs);
});

it('leaves a pause between two stacks', async () => {
  const { run, listBackups } = await deploy({ ...SHOP, 'blog/compose.yaml': COMPOSE });
  await run(8);
  expect(listBackups('shop')[0]!.startedAtMs - listBackups('blog')[0]!.endedAtMs).toBeGreaterThanOrEqual(MINUTE);
});

it.each([
  ['has no data', { 'shop/compose.yaml': STATELESS, 'shop/stack.yaml': `${STACK}backup: { schedule: "0 23 * * *" }` }],
  ['opts out', { 'shop/stack.yaml': `${STACK}backup: { schedule: never }` }],
  ['asks for more time', { 'shop/stack.yaml': `${STACK}firstBackupAfter: 1h` }],
  ['is frozen', { 'shop/stack.yaml': `${STACK}windows: [{ deny: "0 0 * * *", duration: 2h }]` }],
  ['is suspended', { 'shop/stack.yaml': `${STACK}suspend: { reason: repairs }` }],
])('is not taken of a stack that %s', async (name, files) => {
  const { sim, run, listBackups } = await deploy(name === 'has no data' ? { ...SHOP, ...files } : SHOP);
  sim.source.push({ ...SHOP, ...files });
  await run(7);
  expect(listBackups()).toEqual([]);
});

it('is left to the schedule if the store has archives that the state does not know', async () => {
  const { sim, run, listBackups } = await deploy();
  await sim.run(backup(sim.ctx, 'shop', { signal: new AbortController().signal }));
  sim.deps.state.stack.lastBackups.delete('shop');
  await run(7);
  expect(listBackups()).toEqual([]);
  expect(sim.deps.state.stack.firstBackups.get('shop')).toBe('skipped');
});

it('is left to a schedule that an older version recorded', async () => {
  const { sim, run, listBackups } = await deploy();
  sim.deps.state.stack.firstBackups.delete('shop');
  await run(7);
  expect(listBackups()).toEqual([]);
});

it('stays declined if the schedule is accepted only afterwards', async () => {
  const { sim, run, listBackups } = await deploy({ 'shop/compose.yaml': COMPOSE });
  await skipFirstBackups(sim.ctx, { stacks: ['shop'] });
  await recordCurrentNeeds(sim.ctx);
  sim.source.push(SHOP);
  await run(7);
  expect(listBackups()).toEqual([]);
});

it('waits for an approved restore', async () => {
  const { sim, run, listBackups } = await deploy();
  await run(1);
  sim.deps.state.request.awaitedStacks.put('restore-shop', ['shop']);
  await sim.clock.advance(6 * MINUTE);
  expect(listBackups()).toEqual([]);
  sim.deps.state.request.awaitedStacks.delete('restore-shop');
  await sim.clock.advance(MINUTE);
  expect(listBackups()).toHaveLength(1);
});

it('is tried three times, and stays reported as failing', async () => {
  const { sim, archives, run, listBackups } = await deploy();
  archives.broken.set('shop_data', new Fault('PAYLOAD_FAILED', 'file: permission denied'));
  await run(20);
  expect(listBackups().map(({ outcome }) => outcome)).toEqual(['failed', 'failed', 'failed']);
  expect(sim.deps.state.stack.backupFailures.get('shop')).toMatchObject({ code: 'PAYLOAD_FAILED' });
});
