// Upgrades PostgreSQL with each layout of its image and its data.
import { beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { docker, inspect } from '../e2e/fleet.ts';
import { ensurePostgresImages, POSTGRES } from '../integration/app-images/postgres-images.ts';
import { openStack } from './postgres-stack.ts';

const [OLD, NEW] = [`${POSTGRES}:15`, `${POSTGRES}:18`];
const HOME = '/var/lib/postgresql';

// The gate rehearses each upgrade, so a test runs several of them.
vi.setConfig({ testTimeout: 1_200_000 });

beforeAll(() => ensurePostgresImages(), 900_000);

it('follows a moved tag without root, and keeps the settings and the files beside the data directory', async () => {
  const stack = openStack();
  const image = `127.0.0.1:1/${stack.name}:latest`;
  docker('tag', OLD, image);
  onTestFinished(() => void docker('rmi', image));
  // Debian's Engine 28 cannot read files from a container that has this mount under its other name, below /var/run.
  const volumes = [`data:${HOME}/data`, 'other:/run/postgresql', './init.sql:/docker-entrypoint-initdb.d/init.sql'];
  stack.declare(
    // The containerd store gives a local tag a digest too, so an unknown image would otherwise be pulled.
    { image, pull_policy: 'never', user: '999:999', environment: { PGDATA: `${HOME}/data/pgdata` }, volumes },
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
