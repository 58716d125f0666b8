// Whether a stack is protected, and that `get`, `doctor`, the dashboard's timeline and the metrics agree on it.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { listTimelines } from '../../../src/app/backups/timeline.ts';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { checkBackups } from '../../../src/app/system/doctor/backup-check.ts';
import { collectMetrics } from '../../../src/app/system/metrics.ts';
import { getProtection } from '../../../src/operations/protection/protection.ts';
import { recordDumpProblem } from '../../../src/state/dump-proofs.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const YEARLY = 'schedule: "0 0 1 12 *"';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
  new SimArchives(sim);
});
afterEach(() => sim.dispose());

async function apply(backup: string, mounts = ['data:/data']): Promise<void> {
  sim.source.push({
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nbackup: { ${backup} }\n`,
    'shop/compose.yaml': `services: { web: { image: windlass-test/busybox:1, volumes: ${JSON.stringify(mounts)} } }\nvolumes: { data: {} }\n`,
    'shop/site.conf': '',
  });
  expect(await windlass(sim, ['apply', '--yes'])).toMatchObject({ code: 0 });
}

const read = () => getProtection(sim.deps, 'shop');
const putBackup = () =>
  sim.deps.state.stack.lastBackups.put('shop', { archive: 'a', atMs: sim.clock.nowMs(), durationMs: 1, sizeBytes: 1 });
const putDrill = (outcome: string) =>
  sim.deps.state.stack.lastDrills.put('shop', { outcome, message: 'why', atMs: sim.clock.nowMs(), durationMs: 1 });

describe('a stack without an archive', () => {
  it.each([
    ['never', '', ['data:/data']],
    ['never', '', ['./uploads:/uploads']],
    ['pending', YEARLY, ['data:/data']],
    ['pending', `${YEARLY}, volumes: { include: [data] }`, ['data:/data:ro']],
    ['off', 'schedule: never', ['data:/data']],
    ['no-data', YEARLY, ['data:/data:ro', './site.conf:/site.conf', '/etc/localtime:/etc/localtime']],
    ['no-data', 'volumes: { exclude: [data, /srv/wlt-films] }', ['data:/data', '/srv/wlt-films:/films']],
  ])('is %s with the settings %j and the mounts %j', async (state, backup, mounts) => {
    await apply(backup, mounts);
    expect(read()?.state).toBe(state);
  });

  it.each([[''], [YEARLY], [`${YEARLY}, hostPaths: [/srv/wlt-photos]`]])(
    "is told that its host folder needs the host's permission, with the settings %j",
    async (backup) => {
      await apply(backup, ['/srv/wlt-photos:/photos']);
      const messages = read()?.warnings.map(({ message }) => message);
      expect(messages).toContainEqual(expect.stringMatching(/\/photos of web.*archives\.hostRoots/));
    },
  );

  it("gets the fleet's default schedule only while it has data", async () => {
    sim.source.push({ 'fleet.yaml': `apiVersion: windlass/v1\nkind: Fleet\ndefaults: { backup: { ${YEARLY} } }\n` });
    await apply('', []);
    expect(sim.deps.state.stack.backupSchedules.get('shop')).toBeNull();
    await apply('');
    expect(read()?.state).toBe('pending');
  });

  it('is quiet after a commit that only opts out, whatever went wrong before', async () => {
    await apply(YEARLY);
    putDrill('failed');
    await apply('schedule: never');
    expect(read()).toEqual({ state: 'off', warnings: [] });
    expect(await checkBackups(sim.ctx)).toEqual([]);
  });
});

it.each([
  [1, `backup: { ${YEARLY} }`],
  [0, `backup: { ${YEARLY} }\ndatabases: { db: postgres }`],
  [0, `backup: { ${YEARLY}, volumes: { exclude: [rows] } }`],
  [0, 'backup: { schedule: never }'],
  [0, ''],
])('doctor has %i warnings about a database that is added with the settings %j', async (count, settings) => {
  await apply(YEARLY);
  sim.source.push({
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}\n`,
    'shop/compose.yaml': `services:
  web: { image: windlass-test/busybox:1, volumes: ["data:/data"] }
  db: { image: windlass-test/busybox:1, environment: { POSTGRES_PASSWORD: trial }, volumes: ["rows:/var/lib/postgresql/data"] }
volumes: { data: {}, rows: {} }
`,
  });
  expect(await windlass(sim, ['apply', '--yes'])).toMatchObject({ code: 0 });
  const results = (await checkBackups(sim.ctx)).filter(({ check }) => check === 'databases');
  const warning = { ok: true, warning: true, says: expect.stringContaining('shop: service db') };
  expect(results).toMatchObject(Array(count).fill(warning));
});

it("doctor names a server with options, but no service that only uses the tools of a database's image", async () => {
  sim.world.addImage('postgres:15');
  await apply(YEARLY);
  sim.source.push({
    'shop/compose.yaml': `services:
  web: { image: windlass-test/busybox:1, environment: { POSTGRES_PASSWORD: trial }, volumes: ["data:/data"] }
  db: { image: "postgres:15", command: -c work_mem=8MB, volumes: ["rows:/var/lib/postgresql/data"] }
  dumper: { image: "postgres:15", command: dump-nightly, environment: { PGHOST: db }, volumes: ["dumps:/dumps"] }
volumes: { data: {}, rows: {}, dumps: {} }
`,
  });
  expect(await windlass(sim, ['apply', '--yes'])).toMatchObject({ code: 0 });
  const results = (await checkBackups(sim.ctx)).filter(({ check }) => check === 'databases');
  expect(results).toMatchObject([{ says: expect.stringContaining('shop: service db') }]);
});

describe('a stack with an archive', () => {
  it('has a failed drill in every view, and keeps the released state and exit code', async () => {
    await apply(YEARLY);
    putBackup();
    putDrill('failed');
    const [summary] = listStacks(sim.ctx).filter(({ name }) => name === 'shop');
    expect(summary?.protection?.state).toBe('drill-failed');
    expect(summary?.backup?.state).toBe('ok');
    expect((await windlass(sim, ['get'])).out).toMatch(/^shop .* drill-failed /m);
    expect(await checkBackups(sim.ctx)).toMatchObject([{ ok: true, warning: true }]);
    expect(collectMetrics(sim.ctx).stacks[0]?.protection).toEqual(summary?.protection);
    expect((await listTimelines(sim.ctx, {})).stacks[0]?.protection).toEqual(summary?.protection);
    putDrill('partial');
    expect(read()?.state).toBe('ok');
  });

  it('misses a drill only after its first backup', async () => {
    await apply(`${YEARLY}, drill: { schedule: "0 5 * * *" }`);
    await sim.clock.advance(3 * DAY_MS);
    putBackup();
    expect(read()?.state).toBe('ok');
    await sim.clock.advance(DAY_MS);
    expect(read()?.state).toBe('drill-overdue');
    putDrill('verified');
    expect(read()?.state).toBe('ok');
  });

  it('is warned of an unproven dump, a damaged archive and an old archive without a schedule', async () => {
    await apply('');
    putBackup();
    expect(read()?.state).toBe('ok');
    await sim.clock.advance(8 * DAY_MS);
    recordDumpProblem(sim.deps.state, { stack: 'shop', service: 'db' }, { kind: 'unproven', reason: '', sinceMs: 1 });
    sim.deps.state.archive.damagedAtMs.put('a', 1);
    expect(read()?.warnings.map(({ kind }) => kind)).toEqual(['damaged', 'stale', 'unproven']);
  });

  it('gives a running controller an hour to copy it to a replica', async () => {
    await apply(YEARLY);
    putBackup();
    const { state } = sim.deps;
    const readState = () => getProtection({ ...sim.deps, archives: { replicas: [{ name: 'nas' }] } }, 'shop')?.state;
    expect(readState()).toBe('not-copied');
    state.controller.heartbeat.put({ owner: 'other', sinceMs: 0 });
    expect(readState()).toBe('ok');
    await sim.clock.advance(2 * HOUR_MS);
    expect(readState()).toBe('not-copied');
    state.archive.replicaCopies.put('nas/a', 1);
    expect(readState()).toBe('ok');
  });
});
