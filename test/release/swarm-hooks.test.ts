// Runs hooks on a real three-node Swarm: the sequence of the bundled Keycloak app, also across a `kill -9` of the
// controller, jobs and commands that must reach a particular node, and an app that migrates its PostgreSQL database.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { HookRecord } from '../../src/core/status/event.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';

const SSO = 'wlt-swarm-sso';
const DB = 'wlt-swarm-sso-db';
const JOBS = 'wlt-swarm-jobs';
const SERVERS = `${SSO}_keycloak`;
const STACK = 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: node1\n';
const JOB = 'apiVersion: windlass/v1\nkind: Job\n';

let swarm: TestSwarm<'node1' | 'node2' | 'node3'>;
let fleet: RemoteFleet;

const sql = (statement: string): Promise<string> =>
  swarm.execInService(`${DB}_postgres`, 'psql', '-qtAX', '-U', 'app', '-d', 'app', '-c', statement);
const inspectServers = (format: string): Promise<string> =>
  swarm.manager.docker('service', 'inspect', '--format', format, SERVERS);
const readReplicas = (): Promise<string> => inspectServers('{{.Spec.Mode.Replicated.Replicas}}');
const listJobs = (): Promise<string> =>
  swarm.manager.docker('service', 'ls', '-q', '--filter', 'label=dev.windlass.job');

async function readHooks(stack: string): Promise<readonly HookRecord[]> {
  const runs = await fleet.readJson<{ hooks?: HookRecord[] }[]>('history', `${stack}@node1`);
  return runs.toReversed().flatMap(({ hooks = [] }) => hooks);
}

async function windlass(...args: readonly string[]): Promise<void> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
}

beforeAll(async () => {
  const images = ['postgres:15', 'keycloak:1', 'busybox:1'].map((image) => `windlass-test/${image}`);
  swarm = await startSwarm(['node1', 'node2', 'node3'], { images });
  fleet = new RemoteFleet({ node1: swarm.manager.getSettings('tls'), node2: swarm.hosts.node2.getSettings('tls') });
});

afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

it("corrects the owner of a volume's root, and reports the files that keep theirs", async () => {
  const name = 'wlt-swarm-owner';
  async function deploy(uid: number): Promise<void> {
    fleet.push({
      [`stacks/${name}.yaml`]: `${STACK}app: store\n`,
      'apps/store/app.yaml': '{ apiVersion: windlass/v1, kind: App, version: "1" }',
      'apps/store/compose.yaml': `services:
  db: { image: "windlass-test/busybox:1", user: "26", command: [sh, -c, "touch /data/rows; sleep 1d"], volumes: ["data:/data:rw:0755:${uid}:0"] }
volumes: { data: {} }`,
    });
    await windlass('apply', '--yes');
  }
  await deploy(26);
  await deploy(70);
  expect(await swarm.execInService(`${name}_db`, 'stat', '-c', '%u', '/data', '/data/rows')).toBe('70\n26');
  expect((await fleet.windlass('events', `${name}@node1`)).out).toContain('FilesKeepOwner');
});

describe('keycloak on Swarm', () => {
  const declare = (realm: string) => ({
    [`stacks/${SSO}.yaml`]: `${STACK}app: keycloak
vars: { image: "windlass-test/keycloak:1", realm: ${realm} }
integrate: { database: ${DB} }
replicas: { keycloak: 1 }
`,
  });

  it('creates the realm in post_install and halts because the password matches', async () => {
    fleet.push({
      [`stacks/${DB}.yaml`]: `${STACK}app: postgres\nvars: { image: "windlass-test/postgres:15" }\n`,
      ...declare('main'),
    });
    await windlass('apply', '--yes');
    expect(await readHooks(SSO)).toMatchObject([{ phase: 'post_install', outcome: 'halted' }]);
    expect(await sql('select name from realm order by name')).toBe('main\nmaster');
    expect(await swarm.execInService(`${DB}_postgres`, 'stat', '-c', '%a %u:%g', '/dump')).toBe('700 999:999');
  });

  it('recovers a diverged password although the controller is killed while the server is down', async () => {
    const password = await sql("select password from account where name = 'admin'");
    await sql("update account set password = 'diverged' where name = 'admin'");
    const revision = fleet.push(declare('shop'));
    fleet.startController();
    await fleet.waitFor(readReplicas, (replicas) => replicas === '0');
    await fleet.killController();
    expect(await readReplicas()).toBe('0');

    fleet.startController();
    await fleet.waitForReady(revision, `${SSO}@node1`);
    await fleet.stopController();
    expect(fleet.log).toMatch(/interrupted post_update/);
    expect((await readHooks(SSO)).at(-1)).toMatchObject({
      phase: 'post_update',
      outcome: 'succeeded',
      actions: Array(5).fill({ result: 'done' }),
    });
    expect(await readReplicas()).toBe('1');
    expect(await sql('select name, password from account')).toBe(`admin|${password}`);
    expect(await sql('select name from realm order by name')).toBe('main\nmaster\nshop');
    expect(fleet.log).not.toContain(password);
    expect(await listJobs()).toBe('');
    await windlass('plan', '--detailed-exitcode');
  });
});

describe('jobs and commands', () => {
  it('reach the files, volume and task of a service on a worker, from before the first install', async () => {
    fleet.push({
      [`stacks/${JOBS}/compose.yaml`]: `services:
  app:
    image: windlass-test/busybox:1
    command: [sleep, infinity]
    init: true
    configs: [greeting]
    secrets: [token]
    volumes: ["data:/data"]
    deploy: { endpoint_mode: dnsrr, placement: { constraints: ["node.hostname == node2"] } }
configs: { greeting: { file: ./greeting } }
secrets: { token: { file: ./token } }
volumes: { data: {} }
`,
      [`stacks/${JOBS}/greeting`]: 'hello\n',
      [`stacks/${JOBS}/token`]: 'a token\n',
      [`stacks/${JOBS}/stack.yaml`]: `${STACK}hooks:
  pre_install: [{ job: seed }]
  post_install:
    - wait-healthy: true
    - job: append
    - exec: { service: app, command: [sh, -c, "echo exec >>/data/log"] }
  test: [{ job: slow }]
`,
      [`stacks/${JOBS}/seed.job.yaml`]: `${JOB}service: app
environment: { NODES: "ref+cluster://node-count", LEADER: "ref+cluster://leader-ip" }
script: cat /greeting /run/secrets/token >/data/log; echo "$NODES $LEADER" >>/data/log
`,
      [`stacks/${JOBS}/append.job.yaml`]: `${JOB}image: windlass-test/busybox:1
volumes: ["data:/mnt"]
script: echo job >>/mnt/log
`,
      [`stacks/${JOBS}/slow.job.yaml`]: `${JOB}service: app\ntimeout: 3s\nscript: sleep 600\n`,
    });
    await windlass('apply', '--yes');
    expect(await swarm.execInService(`${JOBS}_app`, 'cat', '/data/log')).toBe(
      `hello\na token\n3 ${swarm.manager.link.address}\njob\nexec`,
    );
  });

  it('stops and removes a job that times out', async () => {
    const { code, out, err } = await fleet.windlass('stack', 'test', `${JOBS}@node1`);
    expect(code).toBe(1);
    expect((await readHooks(JOBS)).at(-1), out + err).toMatchObject({ phase: 'test', outcome: 'failed' });
    expect(await swarm.hosts.node2.docker('ps', '-q', '--filter', 'label=dev.windlass.job')).toBe('');
    expect(await listJobs()).toBe('');
  });
});

describe('an app with PostgreSQL', () => {
  const SHOP = 'wlt-swarm-shop';
  const query = (statement: string): Promise<string> =>
    swarm.execInService(`${SHOP}_db`, 'psql', '-qtAX', '-U', 'shop', '-c', statement);
  const inspectApp = (format: string): Promise<string> =>
    swarm.manager.docker('service', 'inspect', '--format', format, `${SHOP}_app`);

  /** Each release gives the database another alias, which its job needs before the database has it. */
  function declare(release: number, migration: string) {
    const deploy = { endpoint_mode: 'dnsrr', restart_policy: { delay: '2s' }, update_config: { monitor: '2s' } };
    const client = (name: string, replicas: number) => ({
      image: 'windlass-test/postgres:15',
      init: true,
      entrypoint: [
        'sh',
        '-ec',
        `psql -c "insert into starts select '${name}', ${release}, max(id) from migrations"; touch /tmp/up; exec sleep 9999`,
      ],
      environment: { PGHOST: `db${release}`, PGUSER: 'shop', PGPASSWORD: 'example', PGCONNECT_TIMEOUT: '5' },
      // While the database is down, Docker would ask the machine's name server for it.
      dns: ['127.0.0.1'],
      healthcheck: { test: ['CMD', 'test', '-e', '/tmp/up'], start_period: '5m', start_interval: '1s' },
      volumes: [{ type: 'tmpfs', target: '/var/lib/postgresql/data' }],
      depends_on: ['db'],
      deploy: { ...deploy, replicas },
    });
    // The new database is healthy, and so gets its name, only when the test allows it.
    const test = `pg_isready -h 127.0.0.1 -U shop${release > 1 ? ' && test -e /tmp/open' : ''}`;
    const db = {
      image: 'windlass-test/postgres:15',
      environment: { POSTGRES_USER: 'shop', POSTGRES_PASSWORD: 'example' },
      healthcheck: { test, start_period: '5m', start_interval: '1s' },
      volumes: ['data:/var/lib/postgresql/data'],
      networks: { default: { aliases: [`db${release}`] } },
      deploy: { ...deploy, placement: { constraints: ['node.hostname == node3'] } },
    };
    const services = { db, app: client('app', 3), worker: client('worker', 1) };
    return {
      [`stacks/${SHOP}/compose.yaml`]: JSON.stringify({ services, volumes: { data: {} } }),
      [`stacks/${SHOP}/stack.yaml`]: `${STACK}hooks:
  pre_install: [{ job: migrate }]
  pre_update: [{ scale: { worker: 0 } }, { job: migrate }]
`,
      [`stacks/${SHOP}/migrate.job.yaml`]: `${JOB}service: app
script: psql -c '${migration}; insert into migrations values (${release})'
`,
    };
  }

  it('installs, migrates, and takes a commit that changes both, without a command', async () => {
    const tables = 'create table migrations (id int); create table starts (service text, release int, schema int)';
    const first = fleet.push(declare(1, tables));
    fleet.startController();
    await fleet.waitForReady(first, `${SHOP}@node1`);

    const second = fleet.push(declare(2, 'create index on starts (service)'));
    await fleet.waitFor(
      () => inspectApp('{{with .UpdateStatus}}{{.State}}{{end}}'),
      (state) => state === 'paused',
    );
    const { node3 } = swarm.hosts;
    const findNewDatabase = () =>
      node3.docker('ps', '-q', '--filter', `name=${SHOP}_db`, '--filter', 'health=starting');
    await fleet.waitFor(findNewDatabase, (id) => id !== '');
    await node3.docker('exec', await findNewDatabase(), 'touch', '/tmp/open');
    await fleet.waitForReady(second, `${SHOP}@node1`);
    await fleet.stopController();

    expect(await query('select id from migrations order by id')).toBe('1\n2');
    const starts = await query(
      'select service, release, count(*) from starts where schema = 2 group by 1, 2 order by 1',
    );
    expect(starts.split('\n')).toEqual(['app|2|3', 'worker|2|1']);
    expect(await inspectApp('{{.UpdateStatus.State}}')).toBe('completed');
    await windlass('plan', '--detailed-exitcode');
  });
});
