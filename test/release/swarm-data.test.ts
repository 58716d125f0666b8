// Backs up stacks on the workers of a real Swarm, and restores PostgreSQL on a signed request.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-swdata';
const SERVICE = `${STACK}_db`;
const VOLUME = `${STACK}_data`;
const STOPPED = 'wlt-swstop';
const KEYS = 'wlt-swkeys';
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\n';
const IMAGE = 'windlass-test/postgres:15';
const REDIS_IMAGE = 'windlass-test/redis:7';

const declareDatabase = (constraint: string): string => `services:
  db:
    image: ${IMAGE}
    environment: { POSTGRES_USER: app, POSTGRES_PASSWORD: secret, PGDATA: /data/pgdata }
    volumes: [data:/data]
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1, -U, app], interval: 1s, start_period: 10m }
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      placement: { constraints: ["${constraint}"] }
volumes:
  data: {}
`;

const WRITER = `services:
  writer:
    image: ${IMAGE}
    entrypoint: [sleep, 1d]
    stop_grace_period: 0s
    healthcheck: { test: [CMD, sh, -c, exit], interval: 1s }
    volumes: [data:/data]
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      placement: { constraints: [node.role == worker] }
volumes:
  data: {}
`;

const declareRedis = (name: string, appendOnly: string): string => `  ${name}:
    image: ${REDIS_IMAGE}
    command: [--appendonly, "${appendOnly}"]
    volumes: [${name}:/data]
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      placement: { constraints: [node.role == worker] }
`;

let swarm: TestSwarm<'node1' | 'node2' | 'node3'>;
let fleet: RemoteFleet;

beforeAll(async () => {
  swarm = await startSwarm(['node1', 'node2', 'node3'], { images: [IMAGE, REDIS_IMAGE] });
  const { node1, node2, node3 } = swarm.hosts;
  fleet = new RemoteFleet(
    {
      cluster: node1.getSettings('tls'),
      first: node2.getSettings('ssh'),
      second: node3.getSettings('tls'),
    },
    { settings: PROTECTED },
  );
  await swarm.manager.docker('volume', 'create', VOLUME);
  fleet.push({
    [`${STACK}/stack.yaml`]: HEAD,
    [`${STACK}/compose.yaml`]: declareDatabase('node.role == worker'),
    [`${STOPPED}/stack.yaml`]: `${HEAD}backup: { quiesce: { writer: stop } }\n`,
    [`${STOPPED}/compose.yaml`]: WRITER,
    [`${KEYS}/stack.yaml`]: HEAD,
    [`${KEYS}/compose.yaml`]: `services:\n${declareRedis('plain', 'no')}${declareRedis('logged', 'yes')}volumes: { plain: {}, logged: {} }\n`,
  });
  await fleet.initTrust();
  fleet.startController();
  await fleet.waitForReady(fleet.push(), `${STACK}@cluster`, `${STOPPED}@cluster`, `${KEYS}@cluster`);
});
afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

const query = (statement: string): Promise<string> =>
  swarm.execInService(SERVICE, 'psql', '-qtAX', '-U', 'app', '-c', statement);

async function backUp(stack: string): Promise<string> {
  const { code, out, err } = await fleet.windlass('backup', `${stack}@cluster`);
  expect(code, err).toBe(0);
  return out.trim();
}

it('pauses a service with data under its host name, and otherwise stops it and keeps it on its node', async () => {
  const service = `${STOPPED}_writer`;
  const [before] = await swarm.waitForTasks(service, 1);
  const hostname = await swarm.execInService(service, 'sh', '-c', 'hostname | tee /data/$(hostname).state');
  const archive = await backUp(STOPPED);
  expect(await fleet.readJson('backups', 'show', archive)).toMatchObject({
    manifest: { caveats: [{ kind: 'hostname', cure: expect.stringContaining(`hostname: "${hostname}"`) }] },
  });
  expect(await swarm.listRunningTasks(service)).toEqual([before]);

  await swarm.execInService(service, 'sh', '-c', ': > /data/$(hostname).state');
  await backUp(STOPPED);
  const [after] = await swarm.waitForTasks(service, 1);
  expect(after?.node).toBe(before?.node);
  expect(after?.id).not.toBe(before?.id);
  const format = '{{json .Spec.TaskTemplate.Placement.Constraints}}';
  expect(await swarm.manager.docker('service', 'inspect', '--format', format, service)).toBe('["node.role == worker"]');

  // The removal of the backup's pin has not replaced the task by the time that the next commit is deployed.
  await fleet.waitForReady(fleet.push({ 'README.md': 'The fleet\n' }), `${STOPPED}@cluster`);
  expect(await swarm.listRunningTasks(service)).toEqual([after]);
});

it('stops only the Redis on a worker that has no append-only file', async () => {
  const [plain] = await swarm.waitForTasks(`${KEYS}_plain`, 1);
  const logged = await swarm.waitForTasks(`${KEYS}_logged`, 1);
  await swarm.execInService(`${KEYS}_plain`, 'redis-cli', 'set', 'order', 'paid');
  await backUp(KEYS);
  expect((await swarm.waitForTasks(`${KEYS}_plain`, 1))[0]?.id).not.toBe(plain?.id);
  expect(await swarm.execInService(`${KEYS}_plain`, 'redis-cli', 'get', 'order')).toBe('paid');
  expect(await swarm.listRunningTasks(`${KEYS}_logged`)).toEqual(logged);
});

it('backs up PostgreSQL on a worker and restores it on a signed request', async () => {
  const id = `${STACK}@cluster`;
  const [task] = await swarm.waitForTasks(SERVICE, 1);
  const holder = task?.node ?? '';
  await query("create table entries (id text); insert into entries values ('archived')");
  await swarm.execInService(SERVICE, 'sh', '-c', 'echo archived >/data/upload');
  const archive = await backUp(STACK);
  await query("insert into entries values ('later')");
  await swarm.execInService(SERVICE, 'sh', '-c', 'echo later >/data/upload');

  await fleet.waitForReady(
    fleet.push({ [`${STACK}/compose.yaml`]: declareDatabase(`node.hostname == ${holder}`) }),
    id,
  );
  // Neither the dumps nor the new constraint have replaced the task.
  expect(await swarm.listRunningTasks(SERVICE)).toEqual([task]);
  await fleet.submitRequest('undo', 'restore', id, '--archive', archive);
  // Polling the CLI would slow the controller down.
  await fleet.waitFor(() => /request undo (succeeded|failed|indeterminate|refused)/.test(fleet.log), Boolean);

  expect(await fleet.readJson('requests', 'undo'), fleet.log).toMatchObject({ snapshot: { state: 'succeeded' } });
  expect(await query('select id from entries')).toBe('archived');
  expect(await swarm.execInService(SERVICE, 'cat', '/data/upload')).toBe('archived');
  expect(await swarm.listRunningTasks(SERVICE)).toMatchObject([{ node: holder }]);
  for (const [name, host] of Object.entries(swarm.hosts)) {
    const volumes = (await host.docker('volume', 'ls', '--quiet', '--filter', `name=${STACK}`)).split('\n');
    const untouched = name === 'node1' ? [VOLUME] : [''];
    expect(volumes, name).toEqual(name === holder ? [VOLUME, `${VOLUME}_before_g1`] : untouched);
  }
});
