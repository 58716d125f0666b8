// Scheduled backups under the controller, with a simulated clock and real archive files.

import { afterEach, describe, expect, it } from 'vitest';
import { withMemory } from '../../src/adapters/archive/with-memory.ts';
import { getStack } from '../../src/app/stacks/details.ts';
import { listStacks } from '../../src/app/stacks/status.ts';
import { migrateRows } from '../../src/bootstrap/migrate-rows.ts';
import { formatStatus } from '../../src/cli/views/status.ts';
import { Controller } from '../../src/controller/controller.ts';
import { Fault } from '../../src/core/fault.ts';
import { formatLogEntry } from '../../src/core/status/log-entry.ts';
import { ArchiveCatalog } from '../../src/operations/archive/catalog.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { getProtection } from '../../src/operations/protection/protection.ts';
import { leaseName } from '../../src/state/stack-lease.ts';
import { State } from '../../src/state/state.ts';
import { openStoreMemory } from '../../src/state/store-memory.ts';
import { readEarliestNowMs } from '../../src/state/watched-clock.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { SimArchives } from '../sim/sim-archives.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { everyNth, sweep } from '../sweep.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const IMAGE = 'windlass-test/busybox:1';
const compose = `services:\n  web:\n    image: ${IMAGE}\n    volumes: ["data:/data"]\nvolumes: { data: {} }\n`;
/** first-backup.shared.slow.test.ts covers the backup that comes before the schedule. */
const stack = (backup: string): string =>
  `apiVersion: windlass/v1\nkind: Stack\nfirstBackupAfter: 24h\nbackup: ${backup}\n`;
const HOURLY = '{ schedule: "0 * * * *", keep: { last: 2 } }';

const cleanups: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

async function setUp(files: Readonly<Record<string, string>> = { 'stacks/shop/stack.yaml': stack(HOURLY) }) {
  const sim = new SimEnvironment();
  cleanups.push(async () => sim.dispose());
  // A controller's idle time costs CPU, so the tests begin shortly before the first scheduled time.
  sim.clock.jump(sim.clock.nowMs() + 50 * MINUTE);
  const archives = new SimArchives(sim);
  for (const name of ['shop', 'blog']) archives.volumes.set(`${name}_data`, { file: `of ${name}` });
  sim.source.push({ 'stacks/shop/compose.yaml': compose, ...files });
  const log: string[] = [];
  const start = async (): Promise<Controller> => {
    const controller = new Controller({
      deps: sim.deps,
      pollMs: HOUR,
      intervalMs: HOUR,
      log: (entry) => void log.push(formatLogEntry(entry)),
    });
    await sim.run(controller.start());
    cleanups.push(() => sim.run(controller.stop()));
    return controller;
  };
  const controller = await start();
  // After this, the stack is deployed and it is 00:55.
  await sim.clock.advance(5 * MINUTE);
  const archiveHours = async (name = 'shop'): Promise<readonly number[]> =>
    (await new ArchiveCatalog(sim.deps).list(name))
      .map(({ listed }) => (listed.kind === 'archive' ? Math.floor((listed.madeAtMs / HOUR) % 24) : -1))
      .reverse();
  const backups = (name = 'shop') =>
    sim.deps.store
      .runs({ stack: name, limit: 100 })
      .filter((run) => run.operation === 'backup')
      .reverse();
  return { sim, archives, controller, start, log, archiveHours, backups };
}

describe('a schedule', () => {
  it.each(
    sweep(
      [
        ['Compose file', { 'stacks/shop/compose.yaml': `${compose}bad: [` }],
        ['stack.yaml', { 'stacks/shop/stack.yaml': 'backup: [' }],
      ],
      everyNth(2),
    ),
  )('that was added after the deploy goes on while the %s is invalid', async (_, files) => {
    const { sim, controller, archiveHours } = await setUp({});
    for (const change of [{ 'stacks/shop/stack.yaml': stack(HOURLY) }, files]) {
      sim.source.push(change);
      await sim.run(controller.refresh('poll'));
      await sim.clock.advance(MINUTE);
    }
    await sim.clock.advance(10 * MINUTE);
    expect(await archiveHours()).toEqual([1]);
  });

  it('creates a backup at each scheduled time and applies the retention policy', async () => {
    const { sim, archiveHours, backups } = await setUp();
    expect(await archiveHours()).toEqual([]);
    await sim.clock.advance(10 * MINUTE);
    expect(await archiveHours()).toEqual([1]);
    await sim.clock.advance(3 * HOUR);
    expect(backups().map((run) => `${run.trigger} ${run.outcome}`)).toEqual(Array(4).fill('schedule succeeded'));
    expect(await archiveHours()).toEqual([3, 4]);
    // Each backup starts within 90 seconds of its scheduled time.
    for (const run of backups()) expect(run.startedAtMs % HOUR).toBeLessThan(1.5 * MINUTE);
  });

  it('can come from the app, with overrides from the stack', { tags: 'release-only' }, async () => {
    const files = {
      'apps/kept/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
      'apps/kept/compose.yaml': compose,
      'apps/kept/backup.yaml': 'apiVersion: windlass/v1\nkind: Backup\nschedule: "0 * * * *"\nkeep: { last: 1 }\n',
      'stacks/blog.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: kept\nbackup: { keep: { last: 3 } }\n',
    };
    const { sim, archiveHours } = await setUp(files);
    await sim.clock.advance(190 * MINUTE);
    expect(await archiveHours('blog')).toEqual([2, 3, 4]);
    expect(await archiveHours('shop')).toEqual([]);
  });

  it('catches up once on the runs missed while no controller was running', { tags: 'release-only' }, async () => {
    const { sim, controller, start, archiveHours, backups } = await setUp();
    await sim.run(controller.stop());
    await sim.clock.advance(310 * MINUTE);
    expect(await archiveHours()).toEqual([]);
    await start();
    await sim.clock.advance(10 * MINUTE);
    expect(await archiveHours()).toEqual([6]);
    await sim.clock.advance(30 * MINUTE);
    expect(backups()).toHaveLength(1);
  });

  it('is satisfied by a manual backup after the scheduled time, but not before it', async () => {
    const { sim, start, controller, backups } = await setUp();
    const backUpManually = () => sim.run(backup(sim.ctx, 'shop', { signal: new AbortController().signal }));
    await backUpManually();
    await sim.clock.advance(15 * MINUTE);
    expect(backups().map((run) => run.trigger)).toEqual(['cli', 'schedule']);
    await sim.run(controller.stop());
    await sim.clock.advance(HOUR);
    await backUpManually();
    await start();
    await sim.clock.advance(5 * MINUTE);
    expect(backups().map((run) => run.trigger)).toEqual(['cli', 'schedule', 'cli']);
  });

  it('backs up two stacks one after the other', async () => {
    const { sim, archives, archiveHours } = await setUp({
      'stacks/shop/stack.yaml': stack(HOURLY),
      'stacks/blog/stack.yaml': stack(HOURLY),
      'stacks/blog/compose.yaml': compose,
    });
    let running = 0;
    let maxRunning = 0;
    archives.during = async () => {
      maxRunning = Math.max(maxRunning, ++running);
      await sim.clock.sleep(2 * MINUTE);
      running--;
    };
    await sim.clock.advance(15 * MINUTE);
    expect([await archiveHours('shop'), await archiveHours('blog')]).toEqual([[1], [1]]);
    expect(maxRunning).toBe(1);
  });

  it('waits for its next slot after an operator has cancelled a backup', async () => {
    const { sim, archives, backups } = await setUp();
    let isReading = false;
    archives.during = async () => {
      isReading = true;
      await sim.clock.sleep(5_000);
    };
    await sim.clock.advance(4 * MINUTE);
    while (!isReading) await sim.clock.advance(1_000);
    expect((await windlass(sim, ['stack', 'cancel', 'shop'])).code).toBe(0);
    await sim.clock.advance(5 * MINUTE);
    expect(backups().map((run) => run.outcome)).toEqual(['cancelled']);
    expect(listStacks(sim.ctx).find(({ name }) => name === 'shop')?.backup?.state).toBe('pending');
  });

  it('waits while another process holds the lease', async () => {
    const { sim, archiveHours, backups, log } = await setUp();
    const { store, clock } = sim.deps;
    store.acquire(leaseName('shop'), 'somebody', 20 * MINUTE, clock.nowMs());
    await sim.clock.advance(15 * MINUTE);
    expect(await archiveHours()).toEqual([]);
    await sim.clock.advance(10 * MINUTE);
    expect(await archiveHours()).toEqual([1]);
    expect(backups().map((run) => run.outcome)).toEqual(['succeeded']);
    expect(log.filter((line) => line.includes('BackupFailed'))).toEqual([]);
  });
});

describe('a scheduled backup that fails', () => {
  it('is reported once, retried with backoff and shown in the status, and removes no archive', async () => {
    const { sim, archives, archiveHours, backups } = await setUp();
    await sim.clock.advance(70 * MINUTE);
    expect(await archiveHours()).toEqual([1, 2]);
    archives.broken.set('shop_data', new Fault('PAYLOAD_FAILED', 'file: permission denied'));
    await sim.clock.advance(95 * MINUTE);
    const failed = backups().filter((run) => run.outcome === 'failed');
    const pauses = failed.slice(1).map((run, index) => (run.startedAtMs - failed[index]!.startedAtMs) / MINUTE);
    expect(pauses.length).toBeGreaterThanOrEqual(4);
    for (const [index, pause] of pauses.entries()) {
      expect(pause).toBeGreaterThanOrEqual(0.8 * 2 ** index);
      expect(pause).toBeLessThanOrEqual(1.2 * 2 ** index + 1.5);
    }
    expect(await archiveHours()).toEqual([1, 2]);
    const events = () => sim.deps.store.events({ stack: 'shop' }).filter((event) => event.reason === 'BackupFailed');
    expect(events()).toMatchObject([{ level: 'error', message: 'file: permission denied' }]);
    const cliCtx = new OperationContext(sim.deps);
    const status = await getStack(cliCtx, { stack: 'shop' });
    expect(status.backup).toMatchObject({
      schedule: '0 * * * *',
      failing: { failures: failed.length, code: 'PAYLOAD_FAILED' },
    });
    const shown = formatStatus({ paint: (_, text) => text }, status, sim.clock.nowMs());
    expect(shown).toMatch(
      /^backup {4}[0-9a-f]{12}, 1h\d*m? ago, \d+ B of data \(not counting configuration\), took \S+, never verified$/m,
    );
    expect(shown).toMatch(/^schedule {2}0 \* \* \* \* UTC, next 2026-01-01T04:00Z$/m);
    expect(shown).toMatch(/^failing {3}\d attempts in \d+m: PAYLOAD_FAILED file: permission denied$/m);

    archives.broken.clear();
    await sim.clock.advance(HOUR);
    expect((await archiveHours()).length).toBe(2);
    expect((await getStack(cliCtx, { stack: 'shop' })).backup?.failing).toBeNull();
    expect(events()).toHaveLength(1);
    expect(sim.world.containersOf('shop').map((container) => container.state)).toEqual(['running']);
  });

  it('leaves a turn to the other stacks', { tags: 'release-only' }, async () => {
    const files = ['blog', 'shop', 'wiki'].flatMap((name) => [
      [`stacks/${name}/compose.yaml`, compose],
      [`stacks/${name}/stack.yaml`, stack(HOURLY)],
    ]);
    const { sim, archives, archiveHours } = await setUp(Object.fromEntries(files));
    archives.volumes.set('wiki_data', { file: 'of wiki' });
    for (const name of ['blog_data', 'shop_data']) archives.broken.set(name, new Fault('PAYLOAD_FAILED', 'no'));
    archives.during = (name) => (archives.broken.has(name) ? sim.clock.sleep(5 * MINUTE) : undefined);
    await sim.clock.advance(20 * MINUTE);
    expect(await archiveHours('wiki')).toEqual([1]);
  });

  it('on a full store stops the service once for each scheduled time', { tags: 'release-only' }, async () => {
    const { sim, archives, backups } = await setUp();
    sim.deps.archives!.store.freeBytes = async () => null;
    archives.broken.set('shop_data', new Fault('ARCHIVE_NO_SPACE', 'full'));
    await sim.clock.advance(80 * MINUTE);
    expect(backups().map(({ outcome }) => outcome)).toEqual(['failed', 'failed']);
  });

  it('does not keep the stack from being deployed', { tags: 'release-only' }, async () => {
    const { sim, archives } = await setUp();
    archives.volumes.delete('shop_data');
    await sim.clock.advance(10 * MINUTE);
    sim.source.push({ 'stacks/shop/compose.yaml': compose.replace(IMAGE, 'windlass-test/web:1') });
    await sim.clock.advance(75 * MINUTE);
    expect(sim.world.containersOf('shop').map((container) => `${container.spec.image} ${container.state}`)).toEqual([
      'windlass-test/web:1 running',
    ]);
  });

  it('because the controller stops restarts the services and is repeated by the next controller', async () => {
    const { sim, archives, controller, start, archiveHours, backups } = await setUp();
    let reading: () => void = () => {};
    const begun = new Promise<void>((resolve) => {
      reading = resolve;
    });
    let isSlow = true;
    archives.during = async () => {
      if (!isSlow) return;
      reading();
      await sim.clock.sleep(10 * MINUTE);
    };
    await sim.clock.advance(6 * MINUTE);
    await begun;
    expect(sim.world.containersOf('shop').map((container) => container.state)).toEqual(['exited']);
    await sim.run(controller.stop());
    expect(sim.world.containersOf('shop').map((container) => container.state)).toEqual(['running']);
    expect(backups().map((run) => run.outcome)).toEqual(['cancelled']);
    expect(await archiveHours()).toEqual([]);
    isSlow = false;
    await start();
    await sim.clock.advance(5 * MINUTE);
    expect(await archiveHours()).toEqual([1]);
  });
});

it.each(['a request', 'another process'])(
  'a stack that %s quiesced for a backup is neither healed nor reported as drifted',
  async (initiator) => {
    const { sim, archives, log, backups } = await setUp({});
    const isDeployOrDrift = (line: string): boolean => /shop: (heal|deploy|Drift)/.test(line);
    expect(log.splice(0).some(isDeployOrDrift)).toBe(true);
    let isReading = false;
    archives.during = async () => {
      isReading = true;
      // Stay below the lease duration, because its heartbeat does not use the simulated clock.
      await sim.clock.sleep(12_000);
      isReading = false;
    };
    const { deps } = sim;
    // Leases are attributed to a process by their store object.
    const otherProcess = {
      ...deps,
      store: Object.create(deps.store),
      state: new State(deps.store),
      settings: { ...deps.settings, owner: 'another' },
    };
    const ctx = initiator === 'a request' ? sim.ctx : new OperationContext(otherProcess);
    const pendingBackup = backup(ctx, 'shop', { signal: new AbortController().signal });
    while (!isReading) await sim.clock.advance(1);
    await sim.clock.advance(10_000);
    expect([isReading, sim.world.container('shop-web-1').state]).toEqual([true, 'exited']);
    expect(deps.store.conditions('shop').find(({ type }) => type === 'Ready')).toMatchObject({
      status: 'Unknown',
      reason: 'BackingUp',
    });
    await sim.run(pendingBackup);
    await sim.clock.advance(15_000);
    expect(backups().map(({ outcome }) => outcome)).toEqual(['succeeded']);
    expect(sim.world.container('shop-web-1').state).toBe('running');
    const { conditions } = listStacks(new OperationContext(deps)).find(({ name }) => name === 'shop')!;
    expect(conditions.find(({ type }) => type === 'Ready')?.status).toBe('True');
    expect(conditions.find(({ type }) => type === 'Reconciling')?.status).toBe('False');
    expect(log.filter(isDeployOrDrift)).toEqual([]);
  },
);

describe('a wrong clock', () => {
  const DAY = 24 * HOUR;
  const NIGHTLY = { 'stacks/shop/stack.yaml': stack('{ schedule: "0 0 * * *" }') };

  it.each(sweep([400, -400], everyNth(2)))(
    'that is off by %i days stops no backup, and the last one made is the latest',
    async (days) => {
      const { sim, backups, log } = await setUp(NIGHTLY);
      const startMs = sim.clock.nowMs();
      const made: string[] = [];
      for (const day of [1, days, 3, 4]) {
        sim.clock.jump(startMs + day * DAY);
        await sim.clock.advance(2 * MINUTE);
        made.unshift(sim.deps.state.stack.lastBackups.get('shop')!.archive);
        expect(backups()).toHaveLength(made.length);
        expect(await new ArchiveCatalog(sim.deps).find('shop')).toBe(made[0]);
      }
      expect((await new ArchiveCatalog(sim.deps).list()).map(({ listed }) => listed.id)).toEqual(made);
      expect(log.filter((line) => line.includes('the clock was set back'))).toHaveLength(1);
    },
  );

  it('is reported, and ends no grace period, while no controller runs', async () => {
    const { sim, controller } = await setUp(NIGHTLY);
    await sim.run(controller.stop());
    const rightMs = sim.clock.nowMs();
    const backUp = () =>
      sim.run(backup(new OperationContext(sim.deps), 'shop', { signal: new AbortController().signal }));
    sim.clock.jump(rightMs + 400 * DAY);
    await backUp();
    expect(readEarliestNowMs(sim.deps)).toBeLessThan(rightMs + HOUR);
    sim.clock.jump(rightMs + HOUR);
    expect(getProtection(sim.deps, 'shop')?.state).toBe('misdated');
    await backUp();
    expect(getProtection(sim.deps, 'shop')?.state).toBe('ok');
  });

  it('does not mix up the archives of an earlier release, or those that a new host adds', async () => {
    const { sim, controller } = await setUp(NIGHTLY);
    await sim.run(controller.stop());
    const { state, archives } = sim.deps;
    const rightMs = sim.clock.nowMs();
    const forgetOrder = (): void => {
      for (const id of state.archive.highestOrderMs.ids()) state.archive.highestOrderMs.put(id, 0);
    };
    const made: string[] = [];
    const backUpOn = async (day: number): Promise<void> => {
      sim.clock.jump(rightMs + day * DAY);
      const { signal } = new AbortController();
      made.unshift((await sim.run(backup(new OperationContext(sim.deps), 'shop', { signal }))).archive);
    };
    const store = withMemory(archives!.store, openStoreMemory(state, undefined, 'test'), { location: 'test' });
    const listIds = async () => (await store.list()).map(({ id }) => id);
    await backUpOn(400);
    forgetOrder();
    await backUpOn(2);
    expect(await listIds()).toEqual(made.toReversed());

    migrateRows(sim.deps);
    forgetOrder();
    expect(await listIds()).toEqual(made);
    await backUpOn(3);
    expect(await listIds()).toEqual(made);
  });
});
