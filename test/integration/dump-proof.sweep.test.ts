// Proves the dumps of a real PostgreSQL server that has a secret, a mounted settings file and a shared socket.
// The tests follow one database through a bad row and back.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import type { Manifest } from '../../src/core/archive/manifest.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-proof';
const SERVER = `${STACK}-db-1`;
const REPLAY = 'in an isolated server';

const COMPOSE = {
  services: {
    db: {
      image: 'windlass-test/postgres:15',
      command: ['postgres', '-c', 'config_file=/etc/shop/server.conf'],
      environment: { POSTGRES_PASSWORD_FILE: '/run/secrets/password', PGDATA: '/var/lib/postgresql/data/main' },
      secrets: ['password'],
      volumes: ['data:/var/lib/postgresql/data', 'socket:/var/run/postgresql', './settings:/etc/shop:ro'],
      healthcheck: { test: 'pg_isready -h 127.0.0.1', interval: '1m', start_interval: '1s', start_period: '5m' },
    },
  },
  secrets: { password: { file: './password' } },
  volumes: { data: {}, socket: {} },
};

// Only a session with `shop.import` can write a negative amount, so such a row fails every replay.
const SCHEMA = `CREATE TABLE orders (id serial, year int, amount int
  CHECK (amount >= 0 OR current_setting('shop.import', true) IS NOT NULL), PRIMARY KEY (id, year)) PARTITION BY LIST (year);
CREATE TABLE orders_1 PARTITION OF orders FOR VALUES IN (1);
INSERT INTO orders (year, amount) VALUES (1, 5)`;

const fleet = new Fleet({ settings: PROTECTED });
const sql = (statement: string): string => docker('exec', SERVER, 'psql', '-qtAX', '-U', 'postgres', '-c', statement);
const listProofContainers = (): string => docker('ps', '-aq', '--filter', `name=${STACK}-db-proof-`);

async function backUp() {
  const { StartedAt: before } = inspect(SERVER).State;
  const { code, out, err } = await fleet.windlass('backup', STACK);
  expect(code, err).toBe(0);
  const { manifest }: { manifest: Manifest } = JSON.parse(
    (await fleet.query('backups', 'show', out.trim(), '-o', 'json')).out,
  );
  return { err, hasDump: manifest.databases !== undefined, wasStopped: inspect(SERVER).State.StartedAt !== before };
}

beforeAll(async () => {
  fleet.owns(STACK, `${STACK}-drill`, `${STACK}-drill-boot1`);
  fleet.removeLeftovers();
  fleet.push({
    [`${STACK}/compose.yaml`]: stringify(COMPOSE),
    [`${STACK}/password`]: 'only-for-the-test\n',
    [`${STACK}/settings/server.conf`]: "listen_addresses = '*'\nfsync = off\n",
    [`${STACK}/stack.yaml`]: stringify({
      apiVersion: 'windlass/v1',
      kind: 'Stack',
      backup: { volumes: { exclude: ['socket'] } },
    }),
  });
  const { code, err } = await fleet.windlass('apply', '--yes');
  expect(code, err).toBe(0);
  sql(SCHEMA);
});

afterAll(async () => {
  for (const id of listProofContainers().split('\n').filter(Boolean)) docker('rm', '-fv', id);
  await fleet.dispose();
});

it('replays the first dump apart from the live server, and removes what a killed backup has left', {
  tags: 'release-too',
}, async () => {
  const oid = sql("SELECT 'orders'::regclass::oid");
  // A container that has not started yet may still be replaced.
  await fleet.killed(['backup', STACK], () => docker('ps', '-q', '--filter', `name=${STACK}-db-proof-`) !== '');
  const [{ HostConfig, Mounts }] = JSON.parse(docker('inspect', listProofContainers()));
  const volumes: string[] = Mounts.flatMap(({ Name }: { Name?: string }) => Name ?? []);
  expect(HostConfig.NetworkMode).toBe('none');
  expect(JSON.stringify(Mounts)).not.toContain(STACK);

  const backup = await backUp();
  expect(backup.err).toContain(REPLAY);
  expect(backup.err).not.toContain('warning');
  expect(backup).toMatchObject({ hasDump: true, wasStopped: false });
  expect(sql("SELECT 'orders'::regclass::oid")).toBe(oid);
  expect(listProofContainers()).toBe('');
  expect(
    docker('volume', 'ls', '-q')
      .split('\n')
      .filter((name) => volumes.includes(name)),
  ).toEqual([]);
});

it('trusts a dump with new rows and a new partition', { tags: 'release-only' }, async () => {
  sql('CREATE TABLE orders_2 PARTITION OF orders FOR VALUES IN (2)');
  sql("SET shop.import = 'on'; INSERT INTO orders (year, amount) VALUES (2, -5)");
  const backup = await backUp();
  expect(backup.err).not.toContain(REPLAY);
  expect(backup.hasDump).toBe(true);
});

it('archives the files after a drill has failed on a row, for as long as that row exists', {
  tags: 'release-only',
}, async () => {
  expect((await fleet.windlass('backups', 'drill', STACK)).err).toContain('REPLAY_FAILED');
  expect(await backUp()).toMatchObject({ hasDump: false, wasStopped: true });
  const second = await backUp();
  expect(second.hasDump).toBe(false);
  expect(second.err).toContain('violates check constraint');

  sql('DELETE FROM orders WHERE amount < 0');
  expect(await backUp()).toMatchObject({ hasDump: true, wasStopped: false });
});
