// A job runs each minute in the shop, on a host behind sshd that is also a Swarm. The shop's own database says what ran when.
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import type { StackSummary } from '../../src/app/stacks/status.ts';
import type { RunRecord } from '../../src/core/status/event.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm } from '../hosts/swarm.ts';
import { PROGRAM } from '../program.ts';
import { freePort } from '../servers.ts';
import { ensureShopImage, SHOP_IMAGE } from '../shop/image.ts';
import { renderShop } from '../shop/shop.ts';

const SHOP = 'store@attic';
const FARM = 'farm@attic';
const TOKEN = randomBytes(16).toString('hex');
const declare = (kind: string, fields: object): string => stringify({ apiVersion: 'windlass/v1', kind, ...fields });

/** A run lasts for as long as the upload `hold` exists. */
const BILL = `psql -qc 'create table if not exists bills (id serial, version int, began timestamptz default now(), ended timestamptz)'
id=$(psql -qtAc "insert into bills (version) values ($(cat www/version)) returning id")
while [ -e /uploads/hold ]; do sleep 1; done
psql -qc "update bills set ended = now() where id = $id"
echo "billed with $PGPASSWORD"`;
/** Fails if the copy of a drill gets a bill within a slot. */
const AUDIT = `count() { psql -tAc 'select count(*) from bills'; }; before=$(count); sleep 65; [ "$(count)" = "$before" ]`;

function render(version: number): Record<string, string> {
  const files = renderShop('store', {
    version,
    settings: { node: 'attic', vars: { DB_PASSWORD: '@secret!' }, hooks: { test: [{ job: 'audit' }] } },
    // A clone needs names and ports of its own.
    edit({ services, networks }) {
      networks.edge = {};
      delete services.proxy.ports;
      delete services.db.container_name;
      for (const { environment } of Object.values(services)) if (environment?.PGHOST) environment.PGHOST = 'db';
    },
  });
  files['bill.job.yaml'] = declare('Job', {
    service: 'app',
    script: BILL,
    timeout: '20m',
    schedule: { cron: '* * * * *', timezone: 'Europe/Berlin' },
  });
  files['audit.job.yaml'] = declare('Job', { service: 'app', script: AUDIT });
  files['greet.job.yaml'] = declare('Job', { service: 'app', script: 'echo "hello $PGPASSWORD"', manual: true });
  return Object.fromEntries(Object.entries(files).map(([path, text]) => [`store/${path}`, text]));
}

let swarm: Awaited<ReturnType<typeof startSwarm<'node1'>>>;
let fleet: RemoteFleet;
let server: string;

const docker = (...args: string[]) => swarm.hosts.node1.docker(...args);
const query = (sql: string) => docker('exec', 'store-db-1', 'psql', '-U', 'shop', '-tAc', sql);
const read = async <T>(...args: string[]): Promise<T> =>
  JSON.parse((await fleet.runInProcess(...args, '-o', 'json')).out);
const readJob = async (stack = SHOP) =>
  (await read<StackSummary[]>('get')).find(({ name }) => name === stack)?.jobs?.[0];
const untilLogged = (text: string, from = fleet.log.length) =>
  fleet.waitFor(() => fleet.log.includes(text, from), Boolean);
const release = () => docker('exec', 'store-app-1', 'rm', '/uploads/hold');
const listJobs = (project: string) => docker('ps', '-aq', '--filter', `name=^${project}-job-bill`);

/** Returns the ID of the next bill, which stays open until `release`. */
async function holdNextRun(): Promise<string> {
  await docker('exec', 'store-app-1', 'touch', '/uploads/hold');
  await fleet.waitFor(readJob, (job) => Boolean(job?.running));
  return fleet.waitFor(() => query('select id from bills where ended is null'), Boolean);
}

function start([program, ...args]: string[]) {
  const env = { ...process.env, WINDLASS_API_TOKEN: TOKEN, NODE: process.execPath, PROGRAM };
  const child = spawn(program, args, { cwd: dirname(fleet.state), env });
  child.stdin.on('error', () => {});
  const ended = Promise.all([once(child, 'close'), buffer(child.stdout), buffer(child.stderr)]);
  return {
    child,
    result: ended.then(([[code], bytes, err]) => ({ code, bytes, out: String(bytes), err: String(err) })),
  };
}

/** Without `input`, the pipe stays open. */
function windlass(args: string[], input?: Buffer) {
  const { child, result } = start([process.execPath, PROGRAM, ...args]);
  if (input) child.stdin.end(input);
  return result;
}

beforeAll(async () => {
  await ensureShopImage();
  swarm = await startSwarm(['node1'], { images: [SHOP_IMAGE, 'windlass-test/postgres:15', 'windlass-test/busybox:1'] });
  fleet = new RemoteFleet({ attic: swarm.hosts.node1.getSettings('ssh') });
  const [listen, tokenFile] = [`127.0.0.1:${await freePort()}`, join(dirname(fleet.state), 'token')];
  writeFileSync(tokenFile, TOKEN, { mode: 0o600 });
  fleet.configure({ api: { listen, tokens: [{ name: 'ci', role: 'operator', file: tokenFile }] } });
  server = `http://${listen}`;
  const deploy = { endpoint_mode: 'dnsrr', update_config: { monitor: '1s' } };
  fleet.push({
    ...render(1),
    'farm/stack.yaml': declare('Stack', { node: 'attic', runtime: 'swarm' }),
    'farm/compose.yaml': stringify({
      services: { web: { image: 'windlass-test/busybox:1', init: true, command: 'sleep 1d', deploy } },
    }),
    'farm/feed.job.yaml': declare('Job', { service: 'web', script: 'echo fed', schedule: '* * * * *' }),
    'farm/milk.job.yaml': declare('Job', { service: 'web', script: 'echo dry; exit 4' }),
  });
  await fleet.initTrust();
  fleet.startController();
  await fleet.waitForReady(fleet.push(), SHOP, FARM);
}, 900_000);

afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

describe.each([[[]], [['--new']]])('stack exec %j', (flags) => {
  const exec = ['stack', 'exec', SHOP, 'app', ...flags, '--'];

  it('passes on binary input and output, and the exit code', async () => {
    const input = randomBytes(4_000_000);
    const { code, bytes, err } = await windlass([...exec, 'sh', '-c', 'cat; echo $PGUSER >&2; exit 7'], input);
    expect({ code, err }).toEqual({ code: 7, err: 'shop\n' });
    expect(bytes.equals(input)).toBe(true);
    expect(await windlass([...exec, 'echo', 'unread'], input)).toMatchObject({ code: 0, out: 'unread\n' });
    expect((await windlass([...exec, 'no-such-program'])).code).toBeGreaterThanOrEqual(126);
    expect(JSON.stringify([await read('history'), await read('events')])).not.toMatch(/unread|no-such-program/);
  });

  it('passes on a terminal and its size', async () => {
    const inner = 'until [ "$(stty size)" = "31 99" ]; do sleep 1; done; read word; echo got-$word; exit 5';
    const { child, result } = start([
      'script',
      '-qec',
      `stty rows 31 cols 99; "$NODE" "$PROGRAM" ${exec.join(' ')} timeout 60 sh -c '${inner}'`,
      '/dev/null',
    ]);
    child.stdin.write('rope\n');
    expect(await result).toMatchObject({ code: 5, out: expect.stringContaining('got-rope') });
    expect(await docker('ps', '-aq', '--filter', 'name=store-exec')).toBe('');
  });
});

it('runs only a manual job through the API', async () => {
  const run = (job: string) => windlass(['job', 'run', SHOP, job, '--server', server]);
  expect(await run('greet')).toMatchObject({ code: 0, out: 'hello [redacted]\n' });
  expect(await run('audit')).toMatchObject({ code: 3 });
  expect(await read('history', SHOP)).toContainEqual(expect.objectContaining({ job: 'greet', trigger: 'api:ci' }));
  const metrics = await fetch(`${server}/metrics`, { headers: { authorization: `Bearer ${TOKEN}` } });
  expect(await metrics.text()).toContain(`windlass_job_state{stack="${SHOP}",node="attic",name="greet",state="ok"} 1`);
});

it('runs jobs and commands on Swarm', async () => {
  expect(await windlass(['job', 'run', FARM, 'milk'])).toMatchObject({ code: 1, out: 'dry\n' });
  expect(await windlass(['stack', 'exec', FARM, 'web', '--', 'echo', 'moo'])).toMatchObject({ code: 0, out: 'moo\n' });
  await untilLogged('job feed succeeded', 0);
  await fleet.waitForReady(fleet.push({ 'farm/feed.job.yaml': null }), FARM);
  expect(await docker('service', 'ls', '--format', '{{.Name}}')).toBe('farm_web');
});

describe('a job that runs each minute', { timeout: 900_000 }, () => {
  it('outlives kill -9, lets a heal pass, and delays a deploy until just before the next slot', async () => {
    await untilLogged('job bill succeeded', 0);
    const id = await holdNextRun();
    const container = await listJobs('store');
    const commit = fleet.push(render(2));
    await untilLogged('waiting for job bill');
    await fleet.killController();
    await docker('rm', '-f', 'store-worker-1');
    fleet.startController();
    await fleet.waitFor(() => docker('ps', '-q', '--filter', 'name=store-worker-1'), Boolean);
    await fleet.waitFor(readJob, (job) => job.isDue);
    expect(await listJobs('store')).toBe(container);
    expect(await docker('exec', 'store-app-1', 'cat', 'www/version')).toBe('1');
    await release();
    await untilLogged('job bill succeeded');
    expect(await read('job', 'log', SHOP, 'bill')).toMatchObject({
      text: expect.stringContaining('billed with [redacted]'),
    });
    await fleet.waitForReady(commit, SHOP);
    expect(
      await fleet.waitFor(() => query(`select version from bills where id = ${id} + 1 and ended is not null`), Boolean),
    ).toBe('2');
  });

  it('delays a backup', async () => {
    const id = await holdNextRun();
    const { child, result } = start([process.execPath, PROGRAM, 'backup', SHOP]);
    await once(child.stderr, 'data');
    await release();
    expect(await result).toMatchObject({ code: 0, err: expect.stringContaining('waiting for job bill') });
    const backup = (await read<RunRecord[]>('history', SHOP)).find(({ operation }) => operation === 'backup');
    expect(await query(`select ended < to_timestamp(${backup.startedAtMs / 1_000}) from bills where id = ${id}`)).toBe(
      't',
    );
  });

  it('runs neither in a clone nor in a drill', async () => {
    await fleet.submitRequest('twin', 'clone', SHOP, '--target', 'twin', '--secrets', 'copy');
    await untilLogged('request twin succeeded', 0);
    expect(await fleet.windlass('backups', 'drill', SHOP)).toMatchObject({ code: 0 });
    expect(await readJob('twin@attic')).toMatchObject({ pausedBy: 'undeclared', last: null });
    expect(await listJobs('twin')).toBe('');
  });

  it('has ended every run, and neither overlapped nor repeated one', async () => {
    const id = await holdNextRun();
    expect(await query(`select count(*) from bills where ended is null and id <> ${id}`)).toBe('0');
    expect(await query('select count(*) from bills a join bills b on a.id < b.id and b.began < a.ended')).toBe('0');
    expect(Number(await query('select count(*) from bills'))).toBe(fleet.log.split('job bill succeeded').length);
    const runs = (await read<RunRecord[]>('history', SHOP)).filter(({ job }) => job === 'bill');
    expect(new Set(runs.map(({ startedAtMs }) => Math.floor(startedAtMs / 60_000))).size).toBe(runs.length);
  });

  it('delays a restore, and goes on after it', async () => {
    const [{ id }] = await read<{ id: string }[]>('backups', 'list', SHOP);
    await fleet.submitRequest('back', 'restore', SHOP, '--archive', id);
    await untilLogged('job bill has been running');
    await release();
    await untilLogged('request back succeeded');
    await untilLogged('job bill succeeded');
  });
});
