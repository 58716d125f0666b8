// Backs up PostgreSQL in a folder, MariaDB in a volume and a store with its own dump jobs, on a host behind sshd, while
// clients write. The clients' own logs say which rows must come back.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { MANIFEST_VERSION, type Manifest } from '../../src/core/archive/manifest.ts';
import type { Host } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { MARIADB_IMAGE } from '../integration/app-images/mariadb-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { PLAIN, PROTECTED } from '../protect.ts';

const PROJECT = 'wlt-dumps';
const STACK = `${PROJECT}@attic`;
const SERVERS = ['pg', 'maria'] as const;
type Server = (typeof SERVERS)[number];
const CLIENTS = { pg: 'psql -qXtA -h pg -U shop -c', maria: 'mariadb -BN -h maria -ushop shop -e' };

/** It writes only while its /tmp/write exists. */
const declareClient = (server: Server, image: string) => ({
  image,
  init: true,
  environment: { PGPASSWORD: 'for-the-shop', MYSQL_PWD: 'for-the-shop' },
  entrypoint: ['sh', '-c'],
  command: [
    `n=0; while sleep 0.1; do
      [ -e /tmp/write ] || { touch /tmp/idle; continue; }
      n=$$((n + 1)); ${CLIENTS[server]} "INSERT INTO orders VALUES ($$n)" && echo $$n || echo failed
    done`,
  ],
  tmpfs: [server === 'pg' ? '/var/lib/postgresql/data' : '/var/lib/mysql'],
});

const COMPOSE = {
  services: {
    pg: {
      image: POSTGRES_15_IMAGE.tag,
      environment: {
        POSTGRES_USER: 'shop',
        POSTGRES_PASSWORD: 'for-the-shop',
        PGDATA: '/var/lib/postgresql/data/main',
      },
      volumes: ['./data:/var/lib/postgresql/data', './init:/docker-entrypoint-initdb.d'],
      healthcheck: { test: 'pg_isready -h 127.0.0.1', interval: '1m', start_interval: '2s', start_period: '5m' },
    },
    maria: {
      image: MARIADB_IMAGE.tag,
      environment: {
        MARIADB_ROOT_PASSWORD: 'only-for-root',
        MARIADB_USER: 'shop',
        MARIADB_PASSWORD: 'for-the-shop',
        MARIADB_DATABASE: 'shop',
        MARIADB_INITDB_SKIP_TZINFO: '1',
      },
      volumes: ['maria:/var/lib/mysql', './init:/docker-entrypoint-initdb.d:ro'],
      healthcheck: { test: 'healthcheck.sh', interval: '1m', start_interval: '2s', start_period: '5m' },
    },
    'pg-client': declareClient('pg', POSTGRES_15_IMAGE.tag),
    'maria-client': declareClient('maria', MARIADB_IMAGE.tag),
    store: {
      image: 'windlass-test/busybox:1',
      init: true,
      command: 'sleep 1d',
      volumes: ['./store:/store', 'dump:/dump'],
    },
    web: {
      image: 'windlass-test/busybox:1',
      init: true,
      command: ['sh', '-c', 'echo started >> /uploads/starts; exec sleep 1d'],
      volumes: ['uploads:/uploads', 'media:/media'],
    },
  },
  volumes: { maria: {}, dump: {}, uploads: {}, media: {} },
};

const declare = (kind: string, fields: object): string => stringify({ apiVersion: 'windlass/v1', kind, ...fields });

let hosts: HostSet<'attic' | 'spare'>;
let host: Host;
let fleet: RemoteFleet;
/** The stack starts without the settings, because the first test declares its databases while they run. */
let settings = PLAIN;
let archive: string;
const archived = { pg: 0, maria: 0 };
const written = { pg: 0, maria: 0 };

const shell = (service: string, script: string) => host.docker('exec', `${PROJECT}-${service}-1`, 'sh', '-ec', script);
const readLog = async (server: Server) => (await host.docker('logs', `${PROJECT}-${server}-client-1`)).split('\n');
const describeServers = () =>
  host.docker('inspect', '-f', '{{.Id}} {{.State.StartedAt}}', ...SERVERS.map((name) => `${PROJECT}-${name}-1`));
const readManifest = async (id: string) =>
  (await fleet.readJson<{ manifest: Manifest }>('backups', 'show', id)).manifest;

async function expectRows(counts: Record<Server, number>): Promise<void> {
  for (const server of SERVERS) {
    const ids = await shell(`${server}-client`, `${CLIENTS[server]} 'SELECT id FROM orders ORDER BY id'`);
    expect(ids.split('\n').map(Number)).toEqual(Array.from({ length: counts[server] }, (_, index) => index + 1));
  }
}

async function runRequest(id: string, ...args: string[]): Promise<void> {
  await fleet.submitRequest(id, ...args);
  const ended = new RegExp(`request ${id} (succeeded|failed|indeterminate|refused)`);
  expect(await fleet.waitFor(() => ended.exec(fleet.log)?.[1], Boolean, 1_200_000), fleet.log).toBe('succeeded');
}

beforeAll(async () => {
  await Promise.all([ensureImage(POSTGRES_15_IMAGE), ensureImage(MARIADB_IMAGE)]);
  const images = [POSTGRES_15_IMAGE.tag, MARIADB_IMAGE.tag, 'windlass-test/busybox:1'];
  hosts = await startHosts(['attic', 'spare'], { images });
  host = hosts.hosts.attic;
  fleet = new RemoteFleet(
    {
      attic: host.getSettings('ssh'),
      spare: hosts.hosts.spare.getSettings('tls'),
    },
    { settings: { ...PROTECTED, write: (clone) => settings.write(clone) } },
  );
  fleet.push({
    [`${PROJECT}/compose.yaml`]: stringify(COMPOSE),
    [`${PROJECT}/init/orders.sql`]: 'CREATE TABLE orders (id INT PRIMARY KEY);\n',
    [`${PROJECT}/stack.yaml`]: declare('Stack', { node: 'attic' }),
  });
  await fleet.initTrust();
  fleet.startController();
  await fleet.waitForReady(fleet.push(), STACK);
});

afterAll(async () => {
  await fleet?.dispose();
  await hosts?.stop();
});

it('declares and backs up the databases without a restart or a failed query', async () => {
  const servers = await describeServers();
  await shell('store', 'echo archived > /store/value');
  await shell('pg', `echo archived > "$PGDATA/../beside"; psql -U shop -c "ALTER SYSTEM SET work_mem = '7MB'"`);
  const job = { context: 'exec', service: 'store' };
  settings = PROTECTED;
  const commit = fleet.push({
    [`${PROJECT}/save.job.yaml`]: declare('Job', { ...job, script: 'cp /store/value /dump' }),
    [`${PROJECT}/load.job.yaml`]: declare('Job', { ...job, script: 'cat /dump/value >> /store/value' }),
    [`${PROJECT}/stack.yaml`]: declare('Stack', {
      node: 'attic',
      // `protect` declares no databases in a stack that has dump jobs.
      databases: { pg: 'postgres', maria: 'mariadb' },
      backup: {
        dump: ['save'],
        restore: ['load'],
        quiesce: { store: 'none' },
        volumes: { exclude: ['./store', 'media'] },
      },
    }),
  });
  await fleet.waitForReady(commit, STACK);
  const acknowledged = { pg: 0, maria: 0 };
  for (const server of SERVERS) {
    await shell(`${server}-client`, 'touch /tmp/write');
    acknowledged[server] = (
      await fleet.waitFor(
        () => readLog(server),
        ({ length }) => length > 2,
      )
    ).length;
  }

  const backup = await fleet.windlass('backup', STACK);
  expect(backup.code, backup.err).toBe(0);
  expect(backup.err).not.toContain('warning');
  archive = backup.out.trim();
  const { databases, version } = await readManifest(archive);
  expect(version).toBe(MANIFEST_VERSION);
  expect(await describeServers()).toBe(servers);
  for (const server of SERVERS) {
    archived[server] = databases?.find(({ service }) => service === server)?.tables[0]?.rows ?? 0;
    expect(archived[server]).toBeGreaterThanOrEqual(acknowledged[server]);
    await fleet.waitFor(
      () => readLog(server),
      ({ length }) => length > archived[server],
    );
    await shell(`${server}-client`, 'rm /tmp/idle /tmp/write; until [ -e /tmp/idle ]; do sleep 0.1; done');
    const log = await readLog(server);
    expect(log).not.toContain('failed');
    written[server] = log.length;
  }
});

it('restores the rows and settings on a signed request, before the application starts', async () => {
  await shell('store', 'echo later > /store/value');
  await shell('pg', 'echo later > "$PGDATA/../beside"');
  await shell('web', 'echo kept > /media/film');
  await runRequest('back', 'restore', STACK, '--archive', archive);
  await expectRows(archived);
  expect(await shell('store', 'cat /store/value')).toBe('archived');
  expect(await shell('pg', 'cat "$PGDATA/../beside"')).toBe('archived');
  expect(await shell('pg-client', `${CLIENTS.pg} 'SHOW work_mem'`)).toBe('7MB');
  expect(await shell('web', 'cat /media/film')).toBe('kept');
  // One start is in the archive, and the other follows the switch.
  expect(await shell('web', 'wc -l < /uploads/starts')).toBe('2');
});

it('counts the rows in a drill', async () => {
  const drill = await fleet.windlass('backups', 'drill', STACK);
  expect(drill.code, drill.err).toBe(0);
  for (const server of SERVERS) expect(drill.out + drill.err).toContain(`${server} has its ${archived[server]} rows`);
});

it('undoes the restore from the stopped files in its safety archive', async () => {
  const listed = (await fleet.windlass('backups', 'list', STACK)).out;
  expect(listed.match(/ safety /g)).toHaveLength(1);
  const safety = /archive ([0-9a-f]{64}) holds the data/.exec((await fleet.windlass('events')).out)?.[1] ?? '';
  expect((await readManifest(safety)).databases).toBeUndefined();
  await runRequest('undo', 'restore', STACK, '--archive', safety, '--safety', 'none');
  await expectRows(written);
  expect(await shell('store', 'cat /store/value')).toBe('later');
});

it('recovers the rows on an empty host', async () => {
  await runRequest('anew', 'recover', '--stacks', STACK, '--archive', archive, '--node', 'spare');
  host = hosts.hosts.spare;
  await expectRows(archived);
  expect(await shell('store', 'cat /store/value')).toBe('archived');
});
