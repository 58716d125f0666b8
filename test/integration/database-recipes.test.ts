// Runs each recipe on real servers: dumps one, and replays it into another that has other passwords and init scripts.
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openDockerEngine } from '../../src/adapters/docker/docker-engine.ts';
import { run } from '../../src/adapters/process/run.ts';
import { DatabaseServer } from '../../src/operations/databases/server.ts';
import { docker } from '../e2e/fleet.ts';
import { sweep } from '../sweep.ts';
import { ensureImage } from './app-images/debian-image.ts';
import { MARIADB_IMAGE } from './app-images/mariadb-image.ts';
import { ensurePostgresImages, POSTGRES } from './app-images/postgres-images.ts';
import { MYSQL_DATA, POSTGRES_DATA } from './databases/awkward-data.ts';

const SERVERS = [
  { kind: 'postgres', image: `${POSTGRES}:15`, ensure: ensurePostgresImages, ...POSTGRES_DATA },
  { kind: 'mariadb', image: MARIADB_IMAGE.tag, ensure: () => ensureImage(MARIADB_IMAGE), ...MYSQL_DATA },
  { kind: 'postgres', image: `${POSTGRES}:18`, ensure: ensurePostgresImages, ...POSTGRES_DATA },
] as const;
const NEW_PASSWORD = `it's a \\ "pass" $word`;

const clock = new RealClock();
const engine = openDockerEngine({ run, clock, host: resolveEngineHost(process.env) });
afterAll(() => engine.close());

describe.each(sweep(SERVERS, (_, index) => index < 2))('the recipe on $image', ({ kind, image, ...data }) => {
  const cleanups: (() => void)[] = [];
  let source: DatabaseServer;
  let target: DatabaseServer;

  const query = ({ containerId }: DatabaseServer, input: string): string =>
    execFileSync('docker', ['exec', '-i', containerId, 'sh', '-c', data.client], { input, encoding: 'utf8' });

  async function startServer(password: string): Promise<DatabaseServer> {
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
    [source, target] = await Promise.all([startServer('the first password'), startServer(NEW_PASSWORD)]);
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
    await expect(target.replay(endless())).rejects.toMatchObject({ code: 'REPLAY_FAILED' });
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

  it('names what keeps a dump from bringing the server back', async () => {
    query(source, data.obstruct);
    expect(await source.inspect()).toEqual({ obstacle: expect.stringMatching(data.obstacle) });
  });
});
