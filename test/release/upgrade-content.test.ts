// Upgrades PostgreSQL with roles, rights and extensions that must survive.
import { dirname } from 'node:path';
import { beforeAll, expect, it, vi } from 'vitest';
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

it('carries over the column options that a user has set, whichever minor releases meet', async () => {
  const stack = openStack({ settings: PLAIN });
  const databases = { db: 'postgres' };
  stack.declare({ image: OLD, volumes: [`data:${HOME}/data`] }, { databases });
  expect(await stack.apply()).toMatchObject({ code: 0 });
  stack.query('create type price as (cents int, currency text)');
  stack.query("create table orders as select 1 as id, (7, 'EUR')::price as price");
  stack.query('alter table orders alter id set (n_distinct = 5)');
  stack.query('create materialized view totals as select sum((price).cents) from orders');
  stack.declare({ image: NEW, volumes: [`data:${HOME}`] }, { databases });
  expect(await stack.execute(await stack.expectHold())).toMatch(/^upgraded/);
  expect(stack.query('select price from orders')).toBe('(7,EUR)');
  expect(stack.query('select sum from totals')).toBe('7');
  const options = "select attoptions from pg_attribute where attrelid = 'orders'::regclass and attname = 'id'";
  expect(stack.query(options)).toContain('n_distinct=5');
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
