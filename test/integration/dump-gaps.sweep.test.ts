// Runs real PostgreSQL servers with what a plain dump leaves out or changes: the tables of extensions, text that does
// not convert, and logical subscriptions.
import { execFileSync } from 'node:child_process';
import { Writable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openDockerEngine } from '../../src/adapters/docker/docker-engine.ts';
import { run } from '../../src/adapters/process/run.ts';
import { listLostTables } from '../../src/core/databases/extension-tables.ts';
import { DatabaseServer } from '../../src/operations/databases/server.ts';
import { docker, until } from '../e2e/fleet.ts';
import { sweep } from '../sweep.ts';
import { ensureImage } from './app-images/debian-image.ts';
import {
  ensurePostgres14Image,
  ensurePostgresImages,
  POSTGRES,
  POSTGRES_15_IMAGE,
} from './app-images/postgres-images.ts';
import { listExtensionFiles } from './databases/extension-files.ts';

const PASSWORD = 'only-for-the-test';
const { signal } = new AbortController();
const clock = new RealClock();
const engine = openDockerEngine({ run, clock, host: resolveEngineHost(process.env) });
afterAll(() => engine.close());

function query({ containerId }: DatabaseServer, input: string, database = 'postgres'): string {
  const psql = ['psql', '-qXtA', '-v', 'ON_ERROR_STOP=1', '-U', 'postgres', database];
  const args = ['exec', '-i', '-e', 'PGCLIENTENCODING=SQL_ASCII', containerId, ...psql];
  return execFileSync('docker', args, { input, encoding: 'utf8', stdio: 'pipe' }).trim();
}

function provideExtension({ containerId }: DatabaseServer, files: Record<string, string>): void {
  const find = "SELECT setting || '/extension' FROM pg_config WHERE name = 'SHAREDIR'";
  const folder = docker('exec', containerId, 'psql', '-qXtA', '-U', 'postgres', '-c', find);
  const write = 'cd "$1"; shift; rm -f measures*; while [ $# -gt 0 ]; do printf %s "$2" >"$1"; shift 2; done';
  docker('exec', containerId, 'sh', '-c', write, 'sh', folder, ...Object.entries(files).flat());
}

describe.each(sweep([15, 14, 18], (major) => major === 15))('PostgreSQL %i', (major) => {
  const containers: string[] = [];
  let live: DatabaseServer;
  let fresh: DatabaseServer;

  function startServer(...flags: string[]): DatabaseServer {
    const environment = [`--env=POSTGRES_PASSWORD=${PASSWORD}`, '--env=PGCLIENTENCODING=LATIN2'];
    const command = ['postgres', '-c', 'wal_level=logical', '-c', 'fsync=off'];
    const id = docker('run', '-d', '--pull=never', ...environment, ...flags, `${POSTGRES}:${major}`, ...command);
    containers.unshift(id);
    return new DatabaseServer({ engine, clock }, id, { service: 'db', kind: 'postgres' }, signal);
  }

  function createDatabase(name: string, options = ''): void {
    query(live, `CREATE DATABASE ${name} ${options}`);
    onTestFinished(() => void query(live, `DROP DATABASE ${name}`));
  }

  async function findProblems(): Promise<readonly string[]> {
    const problems: string[] = [];
    for (const database of await live.listExtendedDatabases()) {
      const lost = listLostTables(database, await fresh.installExtensions(database.setup));
      problems.push(...lost.map(({ name, problem }) => `${name} ${problem}`));
    }
    return problems.sort();
  }

  beforeAll(async () => {
    if (major === 15) await ensureImage(POSTGRES_15_IMAGE);
    else await (major === 14 ? ensurePostgres14Image() : ensurePostgresImages());
    live = startServer('--network=none');
    fresh = startServer(`--network=container:${live.containerId}`, '--env=PGPORT=5433');
    await Promise.all([live.waitUntilReady(), fresh.waitUntilReady()]);
    for (const server of [live, fresh]) provideExtension(server, listExtensionFiles('1', '2'));
  }, 900_000);

  afterAll(() => {
    for (const id of containers) docker('rm', '-fv', id);
  });

  it('finds no loss in what an extension ships or has dumped, whatever the database sets', async () => {
    createDatabase('shop', "TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'");
    query(live, 'ALTER DATABASE shop SET extra_float_digits = -14');
    query(
      live,
      `CREATE SCHEMA "it's 100%"; CREATE EXTENSION measures SCHEMA "it's 100%" VERSION '1'; SET search_path = "it's 100%";
      INSERT INTO systems VALUES (101, 'our own'); INSERT INTO settings (name) VALUES ('ours');
      UPDATE systems SET name = name; INSERT INTO queue VALUES ('done'); DELETE FROM queue; VACUUM FULL FREEZE`,
      'shop',
    );
    expect(await live.listExtendedDatabases()).toMatchObject([{ name: 'shop', tables: { length: 7 } }]);
    expect(await findProblems()).toEqual([]);
  });

  it('finds each table and sequence that has changed, even in the transaction of the installation', async () => {
    createDatabase('shop');
    createDatabase('blog');
    query(
      live,
      `BEGIN; CREATE EXTENSION measures; UPDATE units SET size = 2 WHERE id = 1; INSERT INTO queue VALUES ('waiting');
      UPDATE systems SET name = 'ours'; SELECT nextval('tickets'); COMMIT`,
      'shop',
    );
    query(
      live,
      `CREATE EXTENSION measures; DELETE FROM units WHERE id = 1; INSERT INTO systems VALUES (2, 'ours');
      ALTER TABLE queue ADD priority int; CREATE EXTENSION hstore; CREATE TABLE jobs (); ALTER EXTENSION hstore ADD TABLE jobs`,
      'blog',
    );
    expect(await findProblems()).toEqual([
      'blog.public.jobs added',
      ...['queue', 'systems', 'units'].map((table) => `blog.public.${table} changed`),
      ...['queue', 'systems', 'tickets', 'units'].map((table) => `shop.public.${table} changed`),
    ]);
  });

  it('tells shipped rows from others if the image no longer has the installed version', async () => {
    createDatabase('shop');
    query(live, "CREATE EXTENSION measures VERSION '1'", 'shop');
    for (const server of [live, fresh]) provideExtension(server, listExtensionFiles('2'));
    expect(await findProblems()).toEqual([]);
    query(live, 'UPDATE units SET size = 2 WHERE id = 1', 'shop');
    expect(await findProblems()).toEqual(['shop.public.units changed']);
  });

  it('finds a dumped table that the extension fills as well', async () => {
    createDatabase('shop');
    const seeds = "CREATE TABLE seeds AS SELECT 1; SELECT pg_extension_config_dump('seeds', '')";
    for (const server of [live, fresh])
      provideExtension(server, { ...listExtensionFiles('2'), 'measures--2.sql': seeds });
    query(live, 'CREATE EXTENSION measures', 'shop');
    expect(await findProblems()).toEqual(['shop.public.seeds doubled']);
  });

  it('brings back each database in its own encoding, whatever encoding its clients get', async () => {
    const contents = { SQL_ASCII: '\\xe9ff81', LATIN1: '\\xe9ff', EUC_JP: '\\xc9bdada1', UTF8: '\\xf09f8db5' };
    const toName = (encoding: string): string => (encoding === 'LATIN1' ? 'alte_größe' : encoding.toLowerCase());
    for (const [encoding, bytes] of Object.entries(contents)) {
      createDatabase(toName(encoding), `TEMPLATE template0 ENCODING '${encoding}' LOCALE 'C'`);
      query(live, `CREATE TABLE notes AS SELECT convert_from('${bytes}', '${encoding}') AS note`, toName(encoding));
    }
    query(live, "ALTER ROLE postgres SET client_encoding = 'SJIS'");
    onTestFinished(() => void query(live, 'ALTER ROLE postgres RESET client_encoding'));
    const dump = live.dump();
    await fresh.replay(dump.stream);
    await fresh.assertRows(dump.getTables());
    for (const [encoding, bytes] of Object.entries(contents))
      expect(query(fresh, 'SELECT textsend(note), getdatabaseencoding() FROM notes', toName(encoding))).toBe(
        `${bytes}|${encoding}`,
      );
  });

  it('gives the statements with which a replayed subscription receives rows again', async () => {
    const table = 'CREATE TABLE feed (id int PRIMARY KEY)';
    query(live, `CREATE DATABASE source; CREATE DATABASE replica`);
    query(live, `${table}; CREATE PUBLICATION feed FOR TABLE feed; INSERT INTO feed VALUES (1)`, 'source');
    query(live, "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')", 'source');
    query(
      live,
      `${table}; CREATE SUBSCRIPTION "Our ""feed""" CONNECTION 'host=127.0.0.1 port=5432 dbname=source password=${PASSWORD}'
      PUBLICATION feed WITH (create_slot = false, slot_name = feed)`,
      'replica',
    );
    const waitForRows = (server: DatabaseServer, rows: string) =>
      until(
        () => query(server, 'SELECT count(*) FROM feed', 'replica'),
        (found) => found === rows,
      );
    await waitForRows(live, '1');
    const found = await live.inspect();
    if ('obstacle' in found) throw new Error(found.obstacle);
    expect(found.facts.caveats).toMatchObject([{ service: 'db', kind: 'subscription' }]);
    expect(JSON.stringify(found.facts.caveats)).not.toContain(PASSWORD);

    await fresh.replay(live.dump().stream);
    query(live, 'ALTER SUBSCRIPTION "Our ""feed""" DISABLE', 'replica');
    await until(
      () => query(live, 'SELECT count(*) FROM pg_replication_slots WHERE active'),
      (count) => count === '0',
    );
    expect(query(fresh, 'SELECT subenabled FROM pg_subscription')).toBe('f');
    for (const [, statement = ''] of found.facts.caveats[0]?.cure.matchAll(/`(.+?)`/g) ?? [])
      query(fresh, statement, 'replica');
    query(live, 'INSERT INTO feed VALUES (2)', 'source');
    await waitForRows(fresh, '2');
  });

  it('keeps the error of a command that has exited while Windlass was busy between two writes', async () => {
    function* stdin(): Generator<Buffer> {
      yield Buffer.from('first\n');
      docker('exec', live.containerId, 'sh', '-c', 'until [ -e /tmp/failed ]; do sleep 0.1; done; sleep 1');
      for (;;) yield Buffer.from('more\n');
    }
    const lines: string[] = [];
    const { exitCode } = await engine.exec(live.containerId, {
      command: ['sh', '-c', 'read -r line; echo "no $line" >&2; touch /tmp/failed; exit 3'],
      stdin: stdin(),
      signal,
      onLine: ({ text }) => lines.push(text),
    });
    expect(exitCode).toBe(3);
    expect(lines).toEqual(['no first']);
  });

  // The engine buffers about a megabyte, and drops what lies beyond that two seconds after the command has exited.
  it('passes all output to a reader that stalls near its end', async () => {
    const sizes = Array.from({ length: 16 }, (_, index) => 1_000_000 + index * 80_000);
    const read = async (sizeBytes: number): Promise<number> => {
      let receivedBytes = 0;
      const stdout = new Writable({
        write(chunk: Buffer, _, done) {
          if (receivedBytes === 0) setTimeout(done, 4_000);
          else done();
          receivedBytes += chunk.length;
        },
      });
      const command = ['head', '-c', String(sizeBytes), '/dev/zero'];
      expect(await engine.exec(live.containerId, { command, stdout, signal, onLine() {} })).toMatchObject({
        exitCode: 0,
      });
      await new Promise((resolve) => stdout.end(resolve));
      return receivedBytes;
    };
    expect(await Promise.all(sizes.map(read))).toEqual(sizes);
  });
});
