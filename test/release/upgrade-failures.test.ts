// Upgrades PostgreSQL while steps fail and containers vanish.
import { execa } from 'execa';
import { beforeAll, expect, it, vi } from 'vitest';
import { docker, inspect } from '../e2e/fleet.ts';
import { ensurePostgresImages, POSTGRES } from '../integration/app-images/postgres-images.ts';
import { openStack } from './postgres-stack.ts';

const [OLD, NEW] = [`${POSTGRES}:15`, `${POSTGRES}:18`];
const HOME = '/var/lib/postgresql';

// The gate rehearses each upgrade, so a test runs several of them.
vi.setConfig({ testTimeout: 1_200_000 });

beforeAll(() => ensurePostgresImages(), 900_000);

it('returns to the old files after each failure before the switch, and after none that follows it', async () => {
  const stack = openStack();
  stack.declare({ image: OLD, volumes: [`./data:${HOME}/data`] });
  await stack.install();
  stack.declare({ image: NEW, volumes: [`./data:${HOME}/data`] });
  expect((await stack.apply()).text).toContain(`folder at ${HOME},`);
  const next = { image: NEW, volumes: [`./data:${HOME}`] };
  stack.declare(next, { databases: { db: { kind: 'postgres', upgrade: 'image' } } });
  const planned = await stack.fleet.query('plan');
  expect(planned.code, planned.out + planned.err).toBe(0);
  const job = {
    'fail.job.yaml':
      'apiVersion: windlass/v1\nkind: Job\ncontext: exec\nservice: db\nscript: psql -U app -c "insert into orders select 0 except table orders"; exit 1\n',
  };
  // The gate would find the failing hook before the switch.
  stack.declare(next, { safeUpdates: false, onFailure: 'rollback', hooks: { pre_update: [{ job: 'fail' }] } }, job);
  const request = await stack.expectHold();

  const { StartedAt } = inspect(stack.container).State;
  stack.query('alter system set vacuum_defer_cleanup_age = 1');
  await expect(stack.execute(request)).rejects.toThrow('vacuum_defer_cleanup_age');
  expect(inspect(stack.container).State.StartedAt).toBe(StartedAt);
  stack.query('alter system reset all');

  stack.query('create extension adminpack');
  await expect(stack.execute(request)).rejects.toMatchObject({ code: 'UPGRADE_FAILED' });
  await stack.expectVersion(15);
  expect((await stack.fleet.query('get', stack.name)).out).toContain('adminpack');
  stack.query('drop extension adminpack');

  const writeBehindItsBack = (line: string) => {
    if (!line.includes('500 rows')) return;
    docker('start', stack.container);
    docker('exec', stack.container, 'sh', '-c', 'until pg_isready; do sleep 0.2; done');
    stack.query('insert into orders values (501)');
    docker('stop', stack.container);
  };
  await expect(stack.execute(request, writeBehindItsBack)).rejects.toMatchObject({ code: 'UPGRADE_FAILED' });
  await stack.expectVersion(15, 501);

  await expect(stack.execute(request)).rejects.toMatchObject({ code: 'UPGRADE_FAILED' });
  await stack.expectVersion(18, 502);
  expect((await stack.apply()).code).not.toBe(0);
  await stack.expectVersion(18, 502);
  stack.declare(next);
  const applied = await stack.apply();
  expect(applied.code, applied.text).toBe(0);
  await stack.expectVersion(18, 502);
});

it('heals the old version during the safety archive and the rehearsal', async () => {
  const stack = openStack();
  const others = { web: { image: 'windlass-test/busybox:1', command: 'sleep 1d', stop_signal: 'SIGKILL' } };
  stack.declare({ image: OLD, volumes: [`data:${HOME}/data`], others });
  await stack.install();
  stack.declare({ image: NEW, volumes: [`data:${HOME}`], others });
  const request = { ...(await stack.expectHold()), safety: 'archive' };
  // The upgrade runs in this process, so a synchronous poll would leave it no time on a busy machine.
  const find = async (name: string) => (await execa('docker', ['ps', '-q', '--filter', `name=${name}`])).stdout;
  const waitFor = (name: string) => vi.waitUntil(() => find(name), { timeout: 300_000, interval: 500 });
  const disturb = async (): Promise<void> => {
    await waitFor(`${stack.name}-drill`);
    docker('rm', '-f', stack.container);
    await waitFor(stack.container);
    expect(docker('exec', stack.container, 'printenv', 'PG_MAJOR')).toBe('15');
  };
  docker('rm', '-f', `${stack.name}-web-1`);
  let webAfterArchive = '';
  const note = (line: string): void => {
    if (line.includes('archived as')) webAfterArchive = docker('ps', '-q', '--filter', `name=${stack.name}-web-1`);
  };
  await Promise.all([stack.execute(request, note), disturb()]);
  expect(webAfterArchive).not.toBe('');
  await stack.expectVersion(18);
});

it('restarts its dependents, and takes a restorable backup before the deploy has succeeded', async () => {
  const stack = openStack();
  const web = {
    image: 'windlass-test/busybox:1',
    command: 'sleep 1d',
    stop_signal: 'SIGKILL',
    depends_on: { db: { condition: 'service_started', restart: true } },
  };
  stack.declare({ image: OLD, volumes: [`data:${HOME}/data`], others: { web } });
  await stack.install();
  const { StartedAt } = inspect(`${stack.name}-web-1`).State;
  const job = { 'fail.job.yaml': 'apiVersion: windlass/v1\nkind: Job\ncontext: exec\nservice: db\nscript: exit 1\n' };
  // The gate would find the failing hook before the switch.
  stack.declare(
    { image: NEW, volumes: [`data:${HOME}`], others: { web } },
    { safeUpdates: false, hooks: { pre_update: [{ job: 'fail' }] } },
    job,
  );
  await expect(stack.execute(await stack.expectHold())).rejects.toMatchObject({ code: 'UPGRADE_FAILED' });
  expect(inspect(`${stack.name}-web-1`).State.StartedAt).not.toBe(StartedAt);
  const { code, out, err } = await stack.fleet.query('backup', stack.name);
  expect(code, err).toBe(0);
  stack.query('delete from orders');
  expect(await stack.execute({ kind: 'Restore', archive: out.trim(), safety: 'none' })).toMatch(/^restored/);
  await stack.expectVersion(18);
});
