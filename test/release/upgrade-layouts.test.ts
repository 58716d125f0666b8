import { dirname } from 'node:path';
import { execa } from 'execa';
import { beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { docker, inspect } from '../e2e/fleet.ts';
import { ensurePostgres14Image, ensurePostgresImages, POSTGRES } from '../integration/app-images/postgres-images.ts';
import { listExtensionFiles } from '../integration/databases/extension-files.ts';
import { PLAIN } from '../protect.ts';
import { openStack } from './postgres-stack.ts';

const [OLD, NEW] = [`${POSTGRES}:15`, `${POSTGRES}:18`];
const HOME = '/var/lib/postgresql';

// The gate rehearses each upgrade, so a test runs several of them.
vi.setConfig({ testTimeout: 1_200_000 });

beforeAll(() => Promise.all([ensurePostgresImages(), ensurePostgres14Image()]), 900_000);

it('follows a moved tag without root, and keeps the settings and the files beside the data directory', async () => {
  const stack = openStack();
  const image = `127.0.0.1:1/${stack.name}:latest`;
  docker('tag', OLD, image);
  onTestFinished(() => void docker('rmi', image));
  // Debian's Engine 28 cannot read files from a container that has this mount under its other name, below /var/run.
  const volumes = [`data:${HOME}/data`, 'other:/run/postgresql', './init.sql:/docker-entrypoint-initdb.d/init.sql'];
  stack.declare(
    { image, user: '999:999', environment: { PGDATA: `${HOME}/data/pgdata` }, volumes },
    {},
    { 'init.sql': 'create extension pg_trgm; create table seeds as select 1;' },
  );
  await stack.install();
  stack.query("alter system set work_mem = '9MB'");
  docker('exec', '-w', `${HOME}/data`, stack.container, 'sh', '-c', 'mkdir base; echo a >base/x; echo b >".n [1]"');
  docker('tag', NEW, image);
  const request = await stack.expectHold();
  expect(await stack.execute({ ...request, mounts: ['other:/run/postgresql'] })).toMatchObject({
    code: 'PLAN_STALE',
  });
  expect(await stack.execute({ ...request, image: `${image}@sha256:${'0'.repeat(64)}` })).toMatchObject({
    code: 'IMAGE_MISSING',
  });

  let sockets: string | undefined;
  const result = await stack.execute(request, (line) => {
    if (line.startsWith('rows'))
      sockets ??= docker('run', '--rm', '-v', `${stack.name}_other:/s`, OLD, 'ls', '-A', '/s');
  });
  expect(result).toMatch(/^upgraded/);
  expect(sockets).toBe('');
  await stack.expectVersion(18);
  expect(stack.query("select current_setting('work_mem'), similarity('a', 'a'), count(*) from seeds")).toBe('9MB|1|1');
  expect(docker('exec', '-w', `${HOME}/data`, stack.container, 'cat', 'base/x', '.n [1]')).toBe('a\nb');
  expect(await stack.apply()).toMatchObject({ code: 0 });
  const { out, err } = await stack.fleet.query('rollback', stack.name, '--yes');
  expect(out + err).toContain('UPGRADE_REQUIRED');
  await stack.expectVersion(18);
});

it('returns to the old files after each failure before the switch, and after none that follows it', async () => {
  const stack = openStack();
  stack.declare({ image: OLD, volumes: [`./data:${HOME}/data`] });
  await stack.install();
  stack.declare({ image: NEW, volumes: [`./data:${HOME}/data`] });
  expect((await stack.apply()).text).toContain(`folder at ${HOME},`);
  const next = { image: NEW, volumes: [`./data:${HOME}`] };
  stack.declare(next, { databases: { db: { kind: 'postgres', upgrade: 'image' } } });
  expect(await stack.fleet.query('plan')).toMatchObject({ code: 0 });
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
  expect(await stack.apply()).toMatchObject({ code: 0 });
  await stack.expectVersion(18, 502);
});

it('is not stopped by `onDataLeft: refuse`, which still guards all other data', async () => {
  const stack = openStack();
  const declare = (image: string, ...volumes: string[]) => stack.declare({ image, volumes }, { onDataLeft: 'refuse' });
  const plan = async () => (await stack.fleet.query('plan', '-o', 'json')).out;
  declare(OLD, `data:${HOME}/data`, 'other:/exports');
  await stack.install();
  docker('exec', stack.container, 'sh', '-c', 'echo 1 > /exports/orders.csv');
  const moved = [`data:${HOME}`, 'other:/exports'];
  // The engine lacks these two images.
  declare('127.0.0.1:1/postgres:15.9', ...moved);
  expect(await plan()).toContain('DATA_LEFT_BEHIND');
  declare('127.0.0.1:1/postgres:18', ...moved);
  expect(await stack.fleet.query('plan')).toMatchObject({ code: 0 });

  declare(NEW, `data:${HOME}`);
  const request = await stack.expectHold();
  expect(await stack.execute(request)).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
  declare(NEW, ...moved);
  expect(await stack.execute(await stack.expectHold())).toMatch(/^upgraded/);
  await stack.expectVersion(18);
});

it('moves from an anonymous volume to a named one, under a built image without PG_MAJOR', async () => {
  const stack = openStack();
  const declare = (base: string, more = '') =>
    stack.declare(
      { build: '.', volumes: [`data:${HOME}`] },
      {},
      { Dockerfile: `FROM ${base}\nENV PG_MAJOR="" ${more}\n` },
    );
  onTestFinished(() => void docker('rmi', '-f', `${stack.name}-db`));
  declare(OLD);
  await stack.install();
  declare(OLD, 'HARMLESS=1');
  expect(await stack.apply()).toMatchObject({ code: 0 });
  const anonymous = inspect(stack.container).Mounts.find(({ Name }) => Name.length === 64).Name;
  declare(NEW);
  expect(await stack.execute(await stack.expectHold())).toMatch(/^upgraded/);
  await stack.expectVersion(18);
  expect((await stack.fleet.query('get', stack.name)).out).toContain(anonymous.slice(0, 12));
  expect(docker('run', '--rm', '-v', `${anonymous}:/old`, OLD, 'cat', '/old/PG_VERSION')).toBe('15');
  docker('volume', 'rm', anonymous);
});

it('upgrades the bundled app, and goes back with the archive that the hold of a revert names', async () => {
  const stack = openStack({ service: 'postgres' });
  stack.fleet.owns(`${stack.name}-boot1`);
  const declare = (image: string) =>
    stack.fleet.push({
      [`stacks/${stack.name}.yaml`]: `apiVersion: windlass/v1\nkind: Stack\napp: postgres\nvars: { image: "${image}" }\n`,
    });
  declare(OLD);
  await stack.install();
  declare(NEW);
  expect(await stack.execute({ ...(await stack.expectHold()), safety: 'archive' })).toMatch(/^upgraded/);
  await stack.expectVersion(18);
  expect(await stack.fleet.query('stack', 'test', stack.name)).toMatchObject({ code: 0 });
  declare(OLD);
  const [, archive] = /--archive (\w+)/.exec((await stack.apply()).text) ?? [];
  expect(await stack.execute({ kind: 'Restore', archive })).toMatch(/^restored/);
  await stack.expectVersion(15);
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

it('keeps the rights of an application account from 14 to 18, on plain settings', async () => {
  const stack = openStack({ settings: PLAIN });
  const databases = { db: 'postgres' };
  const hardened = { tmpfs: ['/run/postgresql'], environment: { POSTGRES_INITDB_ARGS: '--auth=scram-sha-256' } };
  stack.declare({ ...hardened, image: `${POSTGRES}:14`, volumes: [`data:${HOME}/data`] }, { databases });
  expect(await stack.apply()).toMatchObject({ code: 0 });
  const run = (user: string, password: string, database: string, ...statements: string[]) =>
    docker(
      ...['exec', '-e', `PGPASSWORD=${password}`, stack.container, 'psql', '-qAt', '-v', 'ON_ERROR_STOP=1', '-U', user],
      ...[database, ...statements.flatMap((statement) => ['-c', statement])],
    );
  const asOwner = (database: string, ...statements: string[]) => run('app', 'pa$word', database, ...statements);
  const asShop = (database: string, statement: string) => run('shop', 'secret', database, statement);
  asOwner('app', "create user shop password 'secret'", 'create role migrator createrole', 'create database locked');
  asOwner('app', 'set role migrator', 'create role readers', 'grant readers to shop');
  asOwner('app', 'create table prices as select 7 as cents', 'grant select on prices to readers');
  asOwner('locked', 'revoke create on schema public from public');
  asShop('app', 'create table orders as select 1 as id');
  const listVolumes = () =>
    docker('inspect', '-f', '{{range .Mounts}}{{.Name}} {{end}}', `${stack.name}-db-upgrade-old`);

  stack.declare({ ...hardened, image: NEW, volumes: [`data:${HOME}`] }, { databases });
  let sockets: string | undefined;
  const outcome = await stack.execute(await stack.expectHold(), (line) => {
    if (line.startsWith('rows')) sockets ??= /[0-9a-f]{64}/.exec(listVolumes())?.[0];
  });
  expect(outcome).toMatch(/^upgraded/);
  expect(asOwner('app', 'show server_version')).toMatch(/^18/);
  expect(asShop('app', 'create table invoices as select id from orders; select count(*) from invoices')).toBe('1');
  expect(asShop('app', 'select cents from prices')).toBe('7');
  expect(asShop('locked', "select has_schema_privilege('public', 'create')")).toBe('f');
  expect(sockets).toBeDefined();
  expect(docker('volume', 'ls', '-q')).not.toContain(sockets);
});

it('rehearses the upgrade of a server that has only roles, unless it has got a table since its backup', async () => {
  const stack = openStack();
  stack.declare({ image: OLD, volumes: [`data:${HOME}/data`] });
  expect(await stack.apply()).toMatchObject({ code: 0 });
  stack.query('create role readers');
  expect(await stack.fleet.query('backup', stack.name)).toMatchObject({ code: 0 });
  stack.declare({ image: NEW, volumes: [`data:${HOME}`] });
  expect(await stack.fleet.query('rehearse', stack.name)).toMatchObject({ code: 0 });
  stack.query('create table orders ()');
  const { out, err } = await stack.fleet.query('rehearse', stack.name);
  expect(out + err).toContain('inconclusive');
});

it("refuses to lose an extension's rows, takes those of its new version, and reports a subscription", async () => {
  const stack = openStack();
  const files: Record<string, string> = {};
  function declare(image: string, data: string, version: '1' | '2'): void {
    const folder = dirname(docker('run', '--rm', image, 'find', '/', '-xdev', '-name', 'hstore.control'));
    const volumes = [`data:${data}`];
    for (const [name, text] of Object.entries(listExtensionFiles(version))) {
      files[`${version}/${name}`] = text;
      volumes.push(`./${version}/${name}:${folder}/${name}:ro`);
    }
    stack.declare({ image, volumes }, {}, files);
  }
  declare(OLD, `${HOME}/data`, '1');
  await stack.install();
  stack.query("create extension measures; insert into systems values (101, 'our own'); insert into queue values ('a')");
  stack.query("create subscription feed connection 'host=127.0.0.1 port=1' publication feed with (connect = false)");
  declare(NEW, HOME, '2');
  const request = { ...(await stack.expectHold()), safety: 'archive' };

  const { StartedAt } = inspect(stack.container).State;
  await expect(stack.execute(request)).rejects.toThrow('app.public.queue');
  expect(inspect(stack.container).State.StartedAt).toBe(StartedAt);

  stack.query('delete from queue');
  expect(await stack.execute(request)).toMatch(/^upgraded .*ALTER SUBSCRIPTION "feed" ENABLE/);
  await stack.expectVersion(18);
  expect(stack.query('select (select count(*) from units), max(id) from systems')).toBe('3|101');
});
