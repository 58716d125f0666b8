// Tests backup, verify, export and import of the bundled apps through the CLI, on a real engine.
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { PROTECTED_WITHOUT_RESTIC } from '../protect.ts';
import { docker, Fleet, inspect } from './fleet.ts';

const PG = 'wlt-bk-pg';
const FRESH = 'wlt-bk-fresh';
const REDIS = 'wlt-bk-redis';
const FILES = 'wlt-bk-files';
const APPS = resolve(import.meta.dirname, '../../apps');

const stack = (app: string, image: string): string =>
  `apiVersion: windlass/v1\nkind: Stack\napp: ${app}\nvars: { image: "windlass-test/${image}" }\n`;
const server = (name: string): string => `${name}-postgres-1`;
/** Passes the database name in the environment, because psql reads an argument with `=` as a connection string. */
const sql = (statement: string, database = 'app', name = PG): string =>
  docker(
    ...['exec', '-e', `PGDATABASE=${database}`, '-e', 'PGUSER=app', server(name)],
    ...['psql', '-qtAX', '-v', 'ON_ERROR_STOP=1', '-c', statement],
  );
const startedAt = (container: string): string => inspect(container).State.StartedAt;

interface Manifest {
  readonly payloads: readonly {
    readonly kind: string;
    readonly name: string;
    readonly blob: { readonly digest: string };
  }[];
  readonly notCaptured: readonly string[];
  readonly boot: { readonly kind: string };
  readonly restoreJobs: readonly string[];
  readonly vault: { readonly keys: readonly unknown[] };
}

let fleet: Fleet;
let otherHost: Fleet;

const runOk = async (...args: string[]): Promise<string> => {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, `${args.join(' ')}: ${out}${err}`).toBe(0);
  return out.trim();
};
const show = async (id: string): Promise<{ readonly manifest: Manifest; readonly signedBy: string }> =>
  JSON.parse(await runOk('backups', 'show', id, '-o', 'json'));

const blobFile = (digest: string): string => {
  const root = join(fleet.state, 'archives', 'blobs');
  const found = readdirSync(root, { recursive: true, encoding: 'utf8' }).find((path) => path.endsWith(digest));
  if (!found) throw new Error(`no blob ${digest}`);
  return join(root, found);
};

/** Extracts a payload and returns the directory. */
function extractPayload(blob: string): string {
  const folder = mkdtempSync(join(fleet.dir, 'payload-'));
  execFileSync('tar', ['-x', '--zstd', '--no-same-owner', '-f', blob, '-C', folder]);
  return folder;
}

beforeAll(async () => {
  fleet = new Fleet({ settings: PROTECTED_WITHOUT_RESTIC });
  otherHost = new Fleet();
  fleet.owns(PG, FRESH, REDIS, FILES);
  fleet.removeLeftovers();
  fleet.push({
    [`stacks/${PG}.yaml`]: stack('postgres', 'postgres:15'),
    [`stacks/${FRESH}.yaml`]: stack('postgres', 'postgres:15'),
    [`stacks/${REDIS}.yaml`]: stack('redis', 'redis:7'),
    [`stacks/${FILES}.yaml`]: stack('files', 'busybox:1'),
  });
  await runOk('apply', '--yes');
  sql(
    "create table orders (id serial primary key, what text not null); insert into orders (what) values ('tea'), ('CREATE ROLE app;')",
  );
  sql("create role clerk login password 'of the clerk'; grant select on orders to clerk");
  sql('create database "odd name=1" owner clerk');
  sql("create table notes (line text); insert into notes values ('kept too')", 'odd name=1');
});
afterAll(async () => {
  await fleet.dispose();
  await otherHost.dispose();
});

describe('a backup of PostgreSQL', () => {
  let id = '';

  it('contains a dump of roles and databases, taken without stopping the server', async () => {
    const before = startedAt(server(PG));
    id = await runOk('backup', PG);
    expect(id).toMatch(/^[0-9a-f]{64}$/);
    expect(startedAt(server(PG))).toBe(before);
    const { manifest } = await show(id);
    expect(manifest).toMatchObject({
      databases: [{ service: 'postgres', logins: ['owner'], tables: [{ rows: 2 }, { rows: 1 }] }],
      notCaptured: ['volume dump is excluded'],
      boot: { kind: 'double' },
      vault: { keys: [{ scope: `stack/${PG}`, key: 'password' }] },
    });
    const { blob } = manifest.payloads.find(({ kind }) => kind === 'dump')!;
    const dump = execFileSync('zstd', ['-dc', blobFile(blob.digest)], { encoding: 'utf8' });
    for (const text of ['tea\n', 'kept too', 'CREATE ROLE "clerk"']) expect(dump).toContain(text);
    expect(await runOk('get', PG)).toMatch(/^backup {4}[0-9a-f]{12}, \d+s ago, .* never verified$/m);
  });

  it('has jobs that copy it into a new or existing server, which keeps its own password', async () => {
    const dump = join(fleet.dir, 'dump');
    docker(
      'exec',
      server(PG),
      'sh',
      '-c',
      parse(readFileSync(join(APPS, 'postgres/postgres-dump.job.yaml'), 'utf8')).script,
    );
    docker('cp', `${server(PG)}:/dump/latest`, dump);
    docker('exec', server(FRESH), 'sh', '-c', 'rm -rf /dump/latest && mkdir /dump/latest');
    docker('cp', `${dump}/.`, `${server(FRESH)}:/dump/latest`);
    const { script } = parse(readFileSync(join(APPS, 'postgres/postgres-replay.job.yaml'), 'utf8')) as {
      script: string;
    };
    for (let round = 0; round < 2; round++) {
      expect(docker('exec', server(FRESH), 'sh', '-e', '-c', script)).toBe('replayed 2 databases');
      expect(sql('select what from orders order by id', 'app', FRESH)).toBe('tea\nCREATE ROLE app;');
      expect(sql('select line from notes', 'odd name=1', FRESH)).toBe('kept too');
      expect(sql("select has_table_privilege('clerk', 'orders', 'select')", 'app', FRESH)).toBe('t');
      expect(sql("select pg_get_userbyid(datdba) from pg_database where datname = 'odd name=1'", 'app', FRESH)).toBe(
        'clerk',
      );
      sql('delete from orders', 'app', FRESH);
    }
    // The test hook logs in over the network with the new stack's password.
    const { out, code } = await fleet.windlass('stack', 'test', FRESH);
    expect([code, out]).toEqual([0, expect.any(String)]);
  });

  it('fails verification after a bit flip and names the damaged blob', async () => {
    expect(await runOk('backups', 'verify', id.slice(0, 12))).toMatch(/: ok, \d+ blobs/);
    expect(await runOk('get', PG)).toMatch(/^backup .* integrity checked \d+s ago, never verified$/m);
    const { digest } = (await show(id)).manifest.payloads[0]!.blob;
    const file = blobFile(digest);
    const bytes = readFileSync(file);
    const flip = (): void => {
      bytes[bytes.length >> 1]! ^= 1;
      chmodSync(file, 0o600);
      writeFileSync(file, bytes);
      chmodSync(file, 0o400);
    };
    flip();
    const { code, out } = await fleet.windlass('backups', 'verify', id);
    expect([code, out]).toEqual([1, `${id.slice(0, 12)}: damaged\n  blob ${digest}: damaged\n`]);
    flip();
    await runOk('backups', 'verify', id);
  });

  it('exports as a plain tar file that another host imports once it trusts the key', async () => {
    const file = join(fleet.dir, 'pg.bak');
    await runOk('backups', 'export', id, file);
    const names = execFileSync('tar', ['-tf', file], { encoding: 'utf8' }).trim().split('\n');
    const { manifest, signedBy } = await show(id);
    const { digest } = manifest.payloads[0]!.blob;
    const blob = names.find((name) => name.endsWith(digest));
    expect(blob).toBeDefined();
    const folder = join(fleet.dir, 'by-hand');
    mkdirSync(folder);
    execFileSync('tar', ['-xf', file, '-C', folder, blob!]);
    expect(execFileSync('sha256sum', [join(folder, blob!)], { encoding: 'utf8' })).toMatch(new RegExp(`^${digest} `));

    otherHost.push({ 'README.md': 'nothing is here yet' });
    const refused = await otherHost.windlass('backups', 'import', file);
    expect(refused.code).toBe(5);
    expect(refused.err).toMatch(/ARCHIVE_UNTRUSTED/);
    expect(JSON.parse((await otherHost.windlass('backups', 'list', '-o', 'json')).out)).toEqual([]);
    const imported = await otherHost.windlass('backups', 'import', file, '--trust-key', signedBy);
    expect([imported.code, imported.out.trim()]).toEqual([0, id]);
    expect(await otherHost.windlass('backups', 'verify', id)).toMatchObject({
      code: 0,
      out: expect.stringMatching(/: ok,/),
    });
  });

  it("has the stopped server's files if the dump keeps failing", async () => {
    docker('exec', server(PG), 'sh', '-c', 'mkdir /tmp/aside && mv /usr/lib/postgresql/15/bin/pg_dump /tmp/aside/');
    const { code, out, err } = await fleet.windlass('backup', PG);
    docker('exec', server(PG), 'sh', '-c', 'mv /tmp/aside/pg_dump /usr/lib/postgresql/15/bin/');
    expect(code, err).toBe(0);
    expect(err).toContain('warning: database postgres is backed up as stopped files');
    expect((await show(out.trim())).manifest).not.toHaveProperty('databases');
  });
});

it("starts Redis through the image's entrypoint, which alone turns the protected mode off", () => {
  const command = 'REDISCLI_AUTH=$REDIS_PASSWORD redis-cli config get protected-mode';
  expect(docker('exec', `${REDIS}-redis-1`, 'sh', '-c', command)).toBe('protected-mode\nno');
});

describe('a backup of volumes', () => {
  it.each([
    [REDIS, `${REDIS}-redis-1`],
    [FILES, `${FILES}-files-1`],
  ])('of %s is read while the server is stopped; it runs again and its tests pass', async (name, container) => {
    const before = startedAt(container);
    const id = await runOk('backup', name);
    expect(startedAt(container)).not.toBe(before);
    expect(inspect(container).State.Status).toBe('running');
    const { manifest } = await show(id);
    expect(manifest).toMatchObject({ payloads: [{ name: 'data' }], notCaptured: [], boot: { kind: 'single' } });
    const names = readdirSync(extractPayload(blobFile(manifest.payloads[0]!.blob.digest)));
    expect(names).toContain(name === REDIS ? 'appendonlydir' : 'index.html');
    await runOk('stack', 'test', name);
    await runOk('backups', 'verify', id);
  });
});
