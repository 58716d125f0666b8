// Backs up PostgreSQL on a worker of a real Swarm, and restores it on a signed request.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';

const STACK = 'wlt-swdata';
const SERVICE = `${STACK}_db`;
const VOLUME = `${STACK}_data`;
const IMAGE = 'windlass-test/postgres:15';

const declareDatabase = (constraint: string): string => `services:
  db:
    image: ${IMAGE}
    environment: { POSTGRES_USER: app, POSTGRES_PASSWORD: secret, PGDATA: /data/pgdata }
    volumes: [data:/data]
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1, -U, app], interval: 1s, start_period: 60s }
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      placement: { constraints: ["${constraint}"] }
volumes:
  data: {}
`;

let swarm: TestSwarm<'node1' | 'node2' | 'node3'>;
let fleet: RemoteFleet;

beforeAll(async () => {
  swarm = await startSwarm(['node1', 'node2', 'node3'], { images: [IMAGE] });
  const { node1, node2, node3 } = swarm.hosts;
  fleet = new RemoteFleet({
    cluster: node1.getSettings('tls'),
    first: node2.getSettings('ssh'),
    second: node3.getSettings('tls'),
  });
});
afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

const query = (statement: string): Promise<string> =>
  swarm.execInService(SERVICE, 'psql', '-qtAX', '-U', 'app', '-c', statement);

it('backs up PostgreSQL on a worker and restores it on a signed request', async () => {
  const id = `${STACK}@cluster`;
  await swarm.manager.docker('volume', 'create', VOLUME);
  fleet.push({
    [`${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\n',
    [`${STACK}/compose.yaml`]: declareDatabase('node.role == worker'),
  });
  await fleet.initTrust();
  fleet.startController();
  await fleet.waitForReady(fleet.push(), id);
  const [before] = await swarm.waitForTasks(SERVICE, 1);
  const holder = before?.node ?? '';
  await query("create table entries (id text); insert into entries values ('archived')");

  // The service is not pinned, so only the backup keeps it on its node.
  const backup = await fleet.windlass('backup', id, '-o', 'json');
  expect(backup.code, backup.err).toBe(0);
  const archive = /"archive":\s*"([0-9a-f]{64})"/.exec(backup.out)?.[1] ?? '';
  const [after] = await swarm.waitForTasks(SERVICE, 1);
  expect(after?.node).toBe(holder);
  expect(after?.id).not.toBe(before?.id);
  const format = '{{json .Spec.TaskTemplate.Placement.Constraints}}';
  expect(await swarm.manager.docker('service', 'inspect', '--format', format, SERVICE)).toBe('["node.role == worker"]');
  await query("insert into entries values ('later')");

  await fleet.waitForReady(
    fleet.push({ [`${STACK}/compose.yaml`]: declareDatabase(`node.hostname == ${holder}`) }),
    id,
  );
  // Neither the removal of the backup's pin nor the new constraint has replaced the task.
  expect(await swarm.listRunningTasks(SERVICE)).toEqual([after]);
  await fleet.submitRequest('undo', 'restore', id, '--archive', archive);
  // Polling the CLI would slow the controller down.
  await fleet.waitFor(() => /request undo (succeeded|failed|indeterminate|refused)/.test(fleet.log), Boolean);

  expect(await fleet.readJson('requests', 'undo'), fleet.log).toMatchObject({ snapshot: { state: 'succeeded' } });
  expect(await query('select id from entries')).toBe('archived');
  expect(await swarm.listRunningTasks(SERVICE)).toMatchObject([{ node: holder }]);
  for (const [name, host] of Object.entries(swarm.hosts)) {
    const volumes = (await host.docker('volume', 'ls', '--quiet', '--filter', `name=${STACK}`)).split('\n');
    const untouched = name === 'node1' ? [VOLUME] : [''];
    expect(volumes, name).toEqual(name === holder ? [VOLUME, `${VOLUME}_before_g1`] : untouched);
  }
});
