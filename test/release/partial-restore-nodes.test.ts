// Restores parts of a Compose stack on a host behind sshd, and of a Swarm stack whose data is on two nodes.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';
import { PROTECTED } from '../protect.ts';
import { backUp, restoreOnly } from './partial-requests.ts';

const [BUSYBOX, POSTGRES] = ['windlass-test/busybox:1', 'windlass-test/postgres:15'];
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const WEB = `image: ${BUSYBOX}, command: [sleep, 1d], stop_signal: SIGKILL`;
const DB = `image: ${POSTGRES}, volumes: ["data:/data"], environment: { POSTGRES_USER: app, POSTGRES_PASSWORD: for-the-test, PGDATA: /data/pgdata }`;
const placeOn = (node: string): string =>
  `deploy: { endpoint_mode: dnsrr, update_config: { monitor: 1s }, placement: { constraints: [node.hostname == ${node}] } }`;
const WIKI = `services:
  web: { ${WEB}, volumes: ["uploads:/uploads"], ${placeOn('node1')} }
  db: { ${DB}, ${placeOn('node2')} }
volumes: { data: {}, uploads: {} }
`;

let swarm: TestSwarm<'node1' | 'node2'>;
let fleet: RemoteFleet;

beforeAll(async () => {
  swarm = await startSwarm(['node1', 'node2'], { images: [BUSYBOX, POSTGRES] });
  const { node1, node2 } = swarm.hosts;
  fleet = new RemoteFleet(
    { cluster: node1.getSettings('tls'), attic: node2.getSettings('ssh') },
    { settings: PROTECTED },
  );
  fleet.push({
    'blog/stack.yaml': `${HEAD}node: attic\n`,
    'blog/compose.yaml': `services:
  web: { ${WEB}, volumes: ["./uploads:/uploads"] }
  db: { ${DB} }
volumes: { data: {} }
`,
    'wiki/stack.yaml': `${HEAD}runtime: swarm\nnode: cluster\n`,
    'wiki/compose.yaml': WIKI,
  });
  await fleet.initTrust();
  fleet.startController();
  await fleet.waitForReady(fleet.push(), 'blog@attic', 'wiki@cluster');
});
afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

it.each([
  {
    stack: 'blog@attic',
    exec: (service: string, script: string) =>
      swarm.hosts.node2.docker('exec', `blog-${service}-1`, 'sh', '-c', script),
  },
  {
    stack: 'wiki@cluster',
    exec: (service: string, script: string) => swarm.execInService(`wiki_${service}`, 'sh', '-c', script),
  },
])(
  'restores the database and the uploads of $stack, each while the other keeps running',
  { timeout: 1_800_000 },
  async ({ stack, exec }) => {
    const query = (sql: string) =>
      exec('db', `until pg_isready -qh 127.0.0.1; do sleep 1; done; psql -qtAXU app -c "${sql}"`);
    const read = async () => ({
      rows: (await query('TABLE pages')).trim(),
      upload: (await exec('web', 'cat /uploads/one')).trim(),
    });
    const readStartTime = (service: string) => exec(service, 'set -- $(cat /proc/1/stat); shift 21; echo $1');
    await query("CREATE TABLE pages AS SELECT 'archived' AS title");
    await exec('web', 'echo archived >/uploads/one');
    const archive = await backUp(fleet, stack);
    await query("UPDATE pages SET title = 'today'");
    await exec('web', 'echo today >/uploads/one');

    const web = await readStartTime('web');
    const safety = await restoreOnly(fleet, stack, archive, 'db');
    expect(await read()).toEqual({ rows: 'archived', upload: 'today' });
    await restoreOnly(fleet, stack, safety, 'data');
    expect(await readStartTime('web')).toBe(web);

    const db = await readStartTime('db');
    await restoreOnly(fleet, stack, archive, 'web');
    expect(await read()).toEqual({ rows: 'today', upload: 'archived' });
    await fleet.waitForReady(fleet.push(), stack);
    expect(await readStartTime('db')).toBe(db);
  },
);

it('migrates an older database on Swarm with a hook, and archives the uploads on the other node', {
  timeout: 1_800_000,
}, async () => {
  const stack = 'wiki@cluster';
  const psql = (host: string, sql: string) =>
    `until pg_isready -qh ${host}; do sleep 1; done; PGPASSWORD=for-the-test psql -h ${host} -qtAXU app -c "${sql}"`;
  const query = async (sql: string) =>
    (await swarm.execInService('wiki_db', 'sh', '-c', psql('127.0.0.1', sql))).trim();
  await query("CREATE TABLE notes AS SELECT 'archived' AS title");
  const archive = await backUp(fleet, stack);
  const job = { service: 'db', volumes: [], script: psql('db', 'ALTER TABLE notes ADD version int DEFAULT 2') };
  const update = fleet.push({
    'wiki/stack.yaml': `${HEAD}runtime: swarm\nnode: cluster\nsafeUpdates: false\nhooks: { pre_update: [{ job: migrate }] }\n`,
    'wiki/migrate.job.yaml': JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Job', ...job }),
    'wiki/compose.yaml': WIKI.replace('1d', '2d'),
  });
  await fleet.waitForReady(update, stack);
  await query("UPDATE notes SET title = 'today'");

  const safety = await restoreOnly(fleet, stack, archive, 'db');
  expect(await query('TABLE notes')).toBe('archived|2');
  expect(await fleet.readJson('backups', 'show', safety)).toMatchObject({
    manifest: { payloads: [{ name: 'data' }, { name: 'uploads' }] },
  });
});
