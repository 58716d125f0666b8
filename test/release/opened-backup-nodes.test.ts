// Opens the backups of a Compose stack on a host behind sshd, and of a Swarm stack on a worker, from the controller's host.
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openInBackground, readPage, runPrinted } from '../e2e/opened-backup.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';
import { PROTECTED } from '../protect.ts';

const [WEB, POSTGRES] = ['windlass-test/busybox:1', 'windlass-test/postgres:15'];
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const ON_WORKER =
  '{ endpoint_mode: dnsrr, update_config: { monitor: 1s }, placement: { constraints: [node.hostname == node2] } }';
const SERVER = `image: ${WEB}, command: httpd -f -p 80 -h /pages, stop_signal: SIGKILL, volumes: ["pages:/pages"]`;

let swarm: TestSwarm<'node1' | 'node2'>;
let fleet: RemoteFleet;

async function succeed(...args: readonly string[]): Promise<void> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
}

const open = (...args: readonly string[]) =>
  openInBackground(...args, '--config', join(dirname(fleet.state), 'windlass.yaml'), '--settle', '500ms');

async function listLeftovers(): Promise<readonly string[]> {
  const { node2 } = swarm.hosts;
  const lists = [
    await node2.docker('ps', '--all', '--format', '{{.Names}}'),
    await node2.docker('volume', 'ls', '--quiet'),
    await swarm.manager.docker('service', 'ls', '--format', '{{.Name}}'),
  ];
  return lists.flatMap((list) => list.split('\n')).filter((name) => /-open|windlass-relay/.test(name));
}

beforeAll(async () => {
  swarm = await startSwarm(['node1', 'node2'], { images: [WEB, POSTGRES] });
  const { node1, node2 } = swarm.hosts;
  fleet = new RemoteFleet(
    { cluster: node1.getSettings('tls'), attic: node2.getSettings('ssh') },
    { settings: PROTECTED },
  );
  fleet.push({
    'blog/stack.yaml': `${HEAD}node: attic\n`,
    'blog/compose.yaml': `services:\n  web: { ${SERVER}, ports: ["127.0.0.1:8080:80"] }\nvolumes: { pages: {} }\n`,
    'wiki/stack.yaml': `${HEAD}runtime: swarm\nnode: cluster\n`,
    'wiki/compose.yaml': `services:
  web: { ${SERVER}, deploy: ${ON_WORKER} }
  db:
    image: ${POSTGRES}
    environment: { POSTGRES_USER: app, POSTGRES_PASSWORD: for-the-test, PGDATA: /data/pgdata }
    volumes: [data:/data]
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1, -U, app], interval: 1s, start_period: 5m }
    deploy: ${ON_WORKER}
volumes: { pages: {}, data: {} }
`,
  });
  await succeed('apply', '--yes');
});
afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

it('relays the published port of a stack on another node', async () => {
  const write = (text: string) =>
    swarm.hosts.node2.docker('exec', 'blog-web-1', 'sh', '-c', `echo ${text} >/pages/one`);
  await write('archived');
  await succeed('backup', 'blog');
  await write('later');

  const opened = await open('blog');
  expect(opened.copy).toBe('blog-open@attic');
  expect(await readPage(opened.ports[0]?.address, '/one')).toBe('archived\n');
  expect(await opened.end('SIGHUP')).toBe(0);
  expect(await listLeftovers()).toEqual([]);
});

it('reaches the tasks and the database of a Swarm stack on a worker', async () => {
  const query = (sql: string) => swarm.execInService('wiki_db', 'psql', '-qtAX', '-U', 'app', '-c', sql);
  await query("CREATE TABLE pages AS SELECT 'archived' AS title");
  await swarm.execInService('wiki_web', 'sh', '-c', 'echo archived >/pages/one');
  await succeed('backup', 'wiki');
  await query('DELETE FROM pages');

  const opened = await open('wiki', '--port', 'web:80');
  expect(opened.warnings).toEqual([]);
  expect(await readPage(opened.ports[0]?.address, '/one')).toBe('archived\n');
  expect(await runPrinted(`${opened.databases[0]?.command} -tA`, 'TABLE pages')).toBe('archived\n');
  expect(await opened.end('SIGINT')).toBe(0);
  expect(await listLeftovers()).toEqual([]);
  expect(await query('TABLE pages')).toBe('');
});
