// Takes over two SSH hosts that run projects from their own checkouts, with PostgreSQL in ./data and an untracked .env.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Host } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';

const IMAGE = 'windlass-test/postgres:15';
const CHECKOUTS = { attic: '/home/anna/fleet', cellar: '/srv/fleet' };
const NODES = ['attic', 'cellar'] as const;
const COMPOSE = `services:
  db:
    image: ${IMAGE}
    network_mode: none
    environment: { POSTGRES_PASSWORD: "\${DB_PASSWORD:?}" }
    secrets: [token]
    volumes: ["./data:/var/lib/postgresql/data"]
  web:
    image: ${IMAGE}
    network_mode: none
    entrypoint: [sleep, 1d]
    stop_signal: SIGKILL
    volumes: ["./site:/site"]
secrets:
  token: { file: ./token }
`;

let set: HostSet<(typeof NODES)[number]>;
let fleet: RemoteFleet;

const getPassword = (host: Host): string => `only-in-the-dotenv-of-${host.name}`;
const inspect = (host: Host): Promise<string> =>
  host.docker('inspect', '-f', '{{.Id}} {{range .Mounts}}{{if .RW}}{{.Source}}{{end}}{{end}}', 'shop-db-1');
const query = (host: Host, sql: string): Promise<string> =>
  host.docker('exec', 'shop-db-1', 'psql', '-U', 'postgres', '-Atc', sql);
const waitForDatabase = (host: Host): Promise<string> =>
  fleet.waitFor(
    () => host.docker('exec', 'shop-db-1', 'pg_isready', '-h', '127.0.0.1').catch(String),
    (status) => status.endsWith('accepting connections'),
  );

function writeToCheckout(node: (typeof NODES)[number], files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) {
    const file = join(set.hosts[node].disk, CHECKOUTS[node], path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
  }
}

async function windlass(...args: string[]): Promise<string> {
  const { code, out, err } = await fleet.runInProcess(...args);
  expect(code, out + err).toBe(0);
  expect(out + err).not.toContain('only-in-the');
  return out;
}

beforeAll(async () => {
  set = await startHosts([...NODES], { images: [IMAGE] });
  fleet = new RemoteFleet(
    Object.fromEntries(NODES.map((node) => [node, { ...set.hosts[node].getSettings(), overlay: CHECKOUTS[node] }])),
  );
  fleet.push({
    'shop/compose.yaml': COMPOSE,
    'shop/site/index.html': 'one',
    'shop/stack.yaml': `{ apiVersion: windlass/v1, kind: Stack, adopt: true, nodes: [${NODES}] }`,
  });
  const start = NODES.map(async (node) => {
    const host = set.hosts[node];
    writeToCheckout(node, {
      'shop/compose.yaml': COMPOSE,
      'shop/site/index.html': 'one',
      'shop/site/upload': ', uploaded',
      'shop/.env': `DB_PASSWORD=${getPassword(host)}\n`,
      'shop/token': `only-in-the-file-of-${node}`,
    });
    await host.exec('env', '-u', 'DOCKER_HOST', '-C', `${CHECKOUTS[node]}/shop`, 'docker', 'compose', 'up', '-d');
    await waitForDatabase(host);
    await query(host, `create table orders as select '${node}' as node, generate_series(1, 1000)`);
  });
  await Promise.all([...start, fleet.initTrust()]);
});

afterAll(async () => {
  await fleet?.dispose();
  await set?.stop();
});

it('keeps the databases running, with their data in place', async () => {
  const hosts = Object.values(set.hosts);
  const before = await Promise.all(hosts.map(inspect));
  await windlass('apply', '--yes');
  expect(await Promise.all(hosts.map(inspect))).toEqual(before);
});

it('follows the .env on the node, and writes tracked files into its checkout', async () => {
  const { attic } = set.hosts;
  writeToCheckout('attic', { 'shop/.env': 'DB_PASSWORD=only-in-the-edited-file\n' });
  fleet.push({ 'shop/site/index.html': 'two' });
  await windlass('apply', 'shop@attic', '--yes');
  expect(await attic.docker('exec', 'shop-db-1', 'sh', '-c', 'echo $POSTGRES_PASSWORD')).toBe(
    'only-in-the-edited-file',
  );
  expect(await attic.docker('exec', 'shop-web-1', 'cat', '/site/index.html', '/site/upload')).toBe('two, uploaded');
});

it('backs up the data of each checkout, and restores it there', async () => {
  const archives = await Promise.all(NODES.map(async (node) => (await windlass('backup', `shop@${node}`)).trim()));
  for (const archive of archives) {
    const { payloads } = JSON.parse(await windlass('backups', 'show', archive, '-o', 'json')).manifest;
    expect(payloads.find(({ name }) => name === 'shop/data').entries.count).toBeGreaterThan(500);
  }
  const { attic } = set.hosts;
  await waitForDatabase(attic);
  await query(attic, 'drop table orders');
  await fleet.submitRequest('restore-attic', 'restore', 'shop@attic', '--archive', archives[0], '--safety', 'none');
  await windlass('run', '--once');
  await waitForDatabase(attic);
  expect(await query(attic, 'select node, count(*) from orders group by node')).toBe('attic|1000');
  expect(await inspect(attic)).toContain(` ${CHECKOUTS.attic}/shop/data`);
});
