// Runs each recipe on real servers: dumps one, and replays it into another that has other passwords and init scripts.
// WINDLASS_SEEDS selects the generated databases.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openDockerEngine } from '../../src/adapters/docker/docker-engine.ts';
import { run } from '../../src/adapters/process/run.ts';
import type { Fault } from '../../src/core/fault.ts';
import { DatabaseServer } from '../../src/operations/databases/server.ts';
import { docker } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { MARIADB_IMAGE } from '../integration/app-images/mariadb-image.ts';
import { ensureMysqlImage, MYSQL } from '../integration/app-images/mysql-image.ts';
import { ensurePostgresImages, POSTGRES } from '../integration/app-images/postgres-images.ts';
import { MYSQL_DATA, POSTGRES_DATA } from '../integration/databases/awkward-data.ts';
import { MYSQL_APPLICATION } from '../integration/databases/mysql-application.ts';
import { POSTGRES_APPLICATION } from '../integration/databases/postgres-application.ts';
import { Dice } from '../integration/databases/random-table.ts';
import { listSeeds } from '../simulation/seeds.ts';

const SERVERS = [
  { kind: 'postgres', image: `${POSTGRES}:15`, ensure: ensurePostgresImages, ...POSTGRES_DATA },
  { kind: 'mariadb', image: MARIADB_IMAGE.tag, ensure: () => ensureImage(MARIADB_IMAGE), ...MYSQL_DATA },
  { kind: 'postgres', image: `${POSTGRES}:18`, ensure: ensurePostgresImages, ...POSTGRES_DATA },
  { kind: 'mysql', image: MYSQL, ensure: ensureMysqlImage, ...MYSQL_DATA },
] as const;
const SEEDS = listSeeds('1-3');
const NEW_PASSWORD = `it's a \\ "pass" $word`;

/** Declares the tests for the servers of these kinds. */
export function testRecipes(...kinds: readonly (typeof SERVERS)[number]['kind'][]): void {
  const clock = new RealClock();
  const engine = openDockerEngine({ run, clock, host: resolveEngineHost(process.env) });
  afterAll(() => engine.close());

  const servers = SERVERS.filter(({ kind }) => kinds.includes(kind));
  describe.each(servers)('the recipe on $image', ({ kind, image, ...data }) => {
    const application = kind === 'postgres' ? POSTGRES_APPLICATION : MYSQL_APPLICATION;
    const cleanups: (() => void)[] = [];
    let source: DatabaseServer;
    let target: DatabaseServer;

    const query = ({ containerId }: DatabaseServer, input: string): string =>
      execFileSync('docker', ['exec', '-i', containerId, 'sh', '-c', data.client], { input, encoding: 'utf8' });

    async function readDump(): Promise<{ readonly text: string; readonly schemaDigest: string }> {
      const dump = source.dump();
      const text = Buffer.concat(await Array.fromAsync(dump.stream)).toString('latin1');
      return { text, schemaDigest: dump.getSchemaDigest() };
    }

    async function startServer(password: string, ...flags: string[]): Promise<DatabaseServer> {
      const folder = mkdtempSync(join(tmpdir(), 'wlt-recipe-'));
      cleanups.push(() => rmSync(folder, { recursive: true }));
      chmodSync(folder, 0o755);
      writeFileSync(join(folder, 'password'), `${password}\n`);
      writeFileSync(join(folder, 'init.sql'), data.init);
      const mounts = ['/given', '/docker-entrypoint-initdb.d'].map((path) => `--volume=${folder}:${path}:ro`);
      const id = docker(
        'run',
        '-d',
        '--pull=never',
        ...flags,
        ...mounts,
        ...data.environment.map((entry) => `--env=${entry}`),
        image,
      );
      cleanups.push(() => docker('rm', '-fv', id));
      const server = new DatabaseServer({ engine, clock }, id, { service: 'db', kind }, new AbortController().signal);
      await server.waitUntilReady();
      return server;
    }

    beforeAll(async () => {
      await data.ensure();
      // With little shared memory, a small table is enough to make parallel workers fail.
      [source, target] = await Promise.all([
        startServer('the first password'),
        startServer(NEW_PASSWORD, '--shm-size=6m'),
      ]);
      query(source, data.fill);
    });

    afterAll(() => {
      for (const cleanUp of cleanups) cleanUp();
    });

    it('brings back rows, accounts and settings in place of what the init scripts made', async () => {
      const found = await source.inspect();
      if ('obstacle' in found) throw new Error(found.obstacle);
      const dump = source.dump();
      await target.writeSettings(await source.readSettings());
      await target.replay(dump.stream, found.facts.logins);
      expect(dump.getTables()).toEqual(data.tables);
      expect(await target.countRows()).toEqual(data.tables);
      expect(query(target, data.contents)).toBe(query(source, data.contents));
      expect(docker('exec', target.containerId, 'sh', '-c', data.login, 'sh', NEW_PASSWORD)).toBe('1');
    });

    it('notices a missing row, and keeps the name of its table out of the message', async () => {
      query(target, 'DELETE FROM orders WHERE item IS NULL');
      await expect(target.assertRows(data.tables)).rejects.toMatchObject({
        code: 'ROWS_DIFFER',
        message: expect.not.stringContaining('orders'),
        data: { output: [expect.stringContaining('orders')] },
      });
    });

    it('fails a replay at the first error, while more of the dump is waiting', async () => {
      async function* endless(): AsyncGenerator<Buffer> {
        for (;;) yield Buffer.from('SELECT nonsense;\n'.repeat(5_000));
      }
      await expect(target.replay(endless())).rejects.toMatchObject({
        code: 'REPLAY_FAILED',
        data: { output: expect.arrayContaining(['statement: SELECT nonsense;']) },
      });
    });

    it('fails a replay whose dump cannot be read to its end', async () => {
      const failure = new Error('the store is gone');
      async function* broken(): AsyncGenerator<Buffer> {
        yield Buffer.from('SELECT 1;\n');
        throw failure;
      }
      await expect(target.replay(broken())).rejects.toBe(failure);
    });

    it('ends the dump tool when its reader gives up', async () => {
      let sizeBytes = 0;
      for await (const chunk of source.dump().stream) {
        sizeBytes += chunk.length;
        if (sizeBytes > 100_000) break;
      }
      expect(docker('top', source.containerId, '-o', 'pid,comm')).not.toContain('dump');
    });

    it('names the session whose lock a dump waits for', async () => {
      expect(await source.listLockHolders()).toEqual([]);
      const client = `${data.client} -h 127.0.0.1${kind === 'mysql' ? ' --commands --system-command' : ''}`;
      const session = spawn('docker', ['exec', '-i', source.containerId, 'sh', '-c', client], { stdio: ['pipe'] });
      onTestFinished(() => void session.stdin?.end());
      const lock = kind === 'postgres' ? 'BEGIN; LOCK TABLE orders;' : 'LOCK TABLES orders WRITE;';
      session.stdin?.write(`${lock}\n${kind === 'postgres' ? '\\! ' : 'system '}touch /tmp/locked\n`);
      const isLocked = () => spawnSync('docker', ['exec', source.containerId, 'ls', '/tmp/locked']).status === 0;
      await expect.poll(isLocked, { timeout: 60_000 }).toBe(true);
      const dump = readDump();
      await expect
        .poll(() => source.listLockHolders(), { timeout: 60_000, interval: 1_000 })
        .toEqual([{ address: expect.stringMatching(/^(?:127.0.0.1|localhost)$/), isIdle: kind === 'postgres' }]);
      session.stdin?.end();
      await dump;
    });

    if (kind === 'mariadb')
      it('names the cure for system tables of an older version', async () => {
        query(source, 'ALTER TABLE mysql.proc DROP aggregate');
        onTestFinished(
          () =>
            void query(source, "ALTER TABLE mysql.proc ADD aggregate enum('NONE', 'GROUP') NOT NULL DEFAULT 'NONE'"),
        );
        expect(await source.inspect()).toEqual({ obstacle: expect.stringContaining('MARIADB_AUTO_UPGRADE=1') });
      });

    if (kind !== 'postgres')
      it('refuses a dump that would lack a table in the database of the system', async () => {
        expect(await source.findInexactValues()).toBeNull();
        query(source, 'CREATE TABLE mysql.password_resets (name text)');
        onTestFinished(() => void query(source, 'DROP TABLE mysql.password_resets'));
        expect(await source.findInexactValues()).toContain('your own tables in the database mysql');
        await expect(readDump()).rejects.toMatchObject({ code: 'DUMP_FAILED' });
      });

    if (kind !== 'postgres')
      it('dumps a server whose table of masking policies is empty, and no other', async () => {
        query(source, 'CREATE TABLE IF NOT EXISTS mysql.column_masking_policy (policy_name varchar(64))');
        onTestFinished(() => void query(source, 'DROP TABLE mysql.column_masking_policy'));
        expect(await source.findInexactValues()).toBeNull();
        query(source, "INSERT INTO mysql.column_masking_policy VALUES ('hide_mail')");
        expect(await source.findInexactValues()).toBe('a dump would lack its masking policies');
      });

    it('does not crash the server, whenever a dump is cancelled', async () => {
      for (const delayMs of [50, 100, 150, 200, 300, 450, 600]) {
        const database = { service: 'db', kind };
        const server = new DatabaseServer(
          { engine, clock },
          source.containerId,
          database,
          AbortSignal.timeout(delayMs),
        );
        const dumpForEver = async () => {
          for (;;) await Array.fromAsync(server.dump().stream);
        };
        await expect(dumpForEver()).rejects.toMatchObject({ name: 'TimeoutError' });
      }
      // The tests above have also cut a dump and a replay short.
      for (const { containerId } of [source, target]) {
        const log = spawnSync('docker', ['logs', containerId], { encoding: 'utf8' }).output.join('');
        expect(log).toMatch(/ready (to accept|for) connections/);
        expect(log).not.toContain('terminating any other active server processes');
      }
    });

    it.each(SEEDS)('brings back the extreme values and the definitions of seed %i', async (seed) => {
      const { fill, contents } = application.generate(new Dice(seed));
      query(source, `DELETE FROM orders;\n${fill}`);
      const dump = source.dump();
      await target.replay(dump.stream);
      await target.assertRows(dump.getTables());
      expect(query(target, contents)).toBe(query(source, contents));
    });

    for (const seed of SEEDS)
      for (const { subject, fill, contents } of application.generateLossy(new Dice(seed)))
        it(`changes no ${subject} of seed ${seed} unnoticed`, async () => {
          query(source, fill);
          onTestFinished(() => void query(source, `${application.connect}DROP TABLE lossy`));
          const chunks = await Array.fromAsync(source.dump().stream).catch((error: Fault) => error);
          if (Array.isArray(chunks)) {
            await target.replay(Readable.from(chunks));
            expect(query(target, contents)).toBe(query(source, contents));
          } else expect(chunks.message).toContain(await source.findInexactValues());
        });

    it('gives the schema a new digest after a migration, but not after ordinary use', async () => {
      const { schemaDigest } = await readDump();
      query(source, application.connect + application.use);
      expect((await readDump()).schemaDigest).toBe(schemaDigest);
      query(source, application.connect + application.migrate);
      expect((await readDump()).schemaDigest).not.toBe(schemaDigest);
    });

    it('names an index that cannot be built, and goes past it only if asked to', async () => {
      query(source, application.connect + application.violate);
      const { text, schemaDigest } = await readDump();
      const openDump = () => Readable.from([Buffer.from(application.damage?.(text) ?? text, 'latin1')]);
      await expect(target.replay(openDump())).rejects.toMatchObject({
        code: 'REPLAY_FAILED',
        message: expect.not.stringContaining('broken'),
        data: { output: expect.arrayContaining([expect.stringMatching(/^statement: .*broken/)]) },
      });
      expect(await target.replay(openDump(), [], { skipsFailed: true })).toEqual({
        schemaDigest,
        skipped: application.skipped.map((statement) => expect.stringMatching(statement)),
      });
      expect(query(target, `${application.connect}SELECT count(*) FROM broken`)).toBe('2\n');
    });

    it('names what keeps a dump from bringing the server back', async () => {
      query(source, data.obstruct);
      expect(await source.inspect()).toEqual({ obstacle: expect.stringMatching(data.obstacle) });
    });
  });
}
