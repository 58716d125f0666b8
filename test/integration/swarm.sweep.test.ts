// One controller deploys fixtures/swarm-fleet to a real Swarm of three hosts. The tests build on each other.
import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';
import { PROTECTED } from '../protect.ts';

const FIXTURE = resolve(import.meta.dirname, '../../fixtures/swarm-fleet/shop');
const NODES = ['node1', 'node2', 'node3'] as const;
const IMAGES = ['windlass-test/busybox:1', 'windlass-test/web:1', 'windlass-test/redis:7'];
const SHOP = 'wlt-swarm-shop';
const LEGACY = 'wlt-swarm-legacy';
const [FRONT, API, CACHE] = [`${SHOP}_front`, `${SHOP}_api`, `${SHOP}_cache`];
const SHOP_ID = `${SHOP}@cluster`;
const STACK_FILE = 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\n';
const COMPOSE_FILE = readFileSync(join(FIXTURE, 'compose.yaml'), 'utf8');
const NOTES = `services:
  web:
    image: windlass-test/busybox:1
    command: sleep 1d
    user: "0"
    stop_grace_period: 0s
    volumes: [data:/data]
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      placement: { constraints: [node.hostname == node2] }
volumes: { data: {} }
`;

let swarm: TestSwarm<(typeof NODES)[number]>;
let fleet: RemoteFleet;
let head: string;
let firstConfigs: string[];

const readFixture = (stack: string): Record<string, string> => ({
  ...Object.fromEntries(
    readdirSync(FIXTURE).map((name) => [`${stack}/${name}`, readFileSync(join(FIXTURE, name), 'utf8')]),
  ),
  [`${stack}/stack.yaml`]: STACK_FILE,
});

const inspectService = (service: string, format: string): Promise<string> =>
  swarm.manager.docker('service', 'inspect', '--format', format, service);

/** Every call that updates a service raises its version, even if the spec stays the same. */
const readVersions = (...services: readonly string[]): Promise<string[]> =>
  Promise.all(services.map((service) => inspectService(service, '{{.ID}} {{.Version.Index}}')));

const listConfigs = async (): Promise<string[]> =>
  (await swarm.manager.docker('config', 'ls', '--format', '{{.Name}}')).split('\n').filter(Boolean);

const readPages = (): Promise<string[]> =>
  Promise.all(NODES.map((node) => swarm.hosts[node].exec('curl', '--silent', '--fail', 'http://127.0.0.1:28100/')));

const readHistory = (): Promise<{ outcome: string }[]> => fleet.readJson('history', SHOP_ID);

async function expectEmptyPlan(): Promise<void> {
  const { code, out, err } = await fleet.windlass('plan', '--detailed-exitcode');
  expect(code, out + err).toBe(0);
}

beforeAll(async () => {
  swarm = await startSwarm(NODES, { images: IMAGES });
  fleet = new RemoteFleet({ cluster: swarm.manager.getSettings('ssh') });
  head = fleet.push({ 'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\n' });
  fleet.startController();
});
afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

it('backs up the volume of a service on a worker, and restores it on a signed request', async () => {
  const stack = 'wlt-swarm-notes';
  const [id, service] = [`${stack}@cluster`, `${stack}_web`];
  // This fleet has the settings of `protect`, which would rehearse each update of the other tests.
  const nodes = { cluster: swarm.manager.getSettings('tls'), worker: swarm.hosts.node2.getSettings('tls') };
  const protectedFleet = new RemoteFleet(nodes, { settings: PROTECTED });
  onTestFinished(() => protectedFleet.dispose());
  async function run(...args: string[]): Promise<string> {
    const { code, out, err } = await protectedFleet.windlass(...args);
    expect(code, out + err).toBe(0);
    return out.trim();
  }
  protectedFleet.push({ [`${stack}/stack.yaml`]: STACK_FILE, [`${stack}/compose.yaml`]: NOTES });
  await protectedFleet.initTrust();
  await run('apply', '--yes');
  await swarm.execInService(service, 'sh', '-c', 'echo archived >/data/note');
  const archive = await run('backup', id);
  await swarm.execInService(service, 'sh', '-c', 'echo later >/data/note');

  await protectedFleet.submitRequest('back', 'restore', id, '--archive', archive);
  await run('run', '--once');
  expect(await protectedFleet.readJson('requests', 'back')).toMatchObject({ snapshot: { state: 'succeeded' } });
  expect(await swarm.execInService(service, 'cat', '/data/note')).toBe('archived');
});

describe('a stack on a Swarm of three nodes', () => {
  it('converges after a push, and its services reach each other across nodes', { tags: 'release-too' }, async () => {
    head = fleet.push(readFixture(SHOP));
    await fleet.waitForReady(head, SHOP_ID);

    expect(await readPages()).toEqual(NODES.map(() => 'Welcome to the shop\n'));
    expect((await swarm.listRunningTasks(API)).map(({ node }) => node).sort()).toEqual(['node2', 'node3']);
    expect(await swarm.execInService(API, 'cat', '/run/secrets/api_key')).toBe('not-a-real-api-key');
    // The cache runs on the manager and the API on the workers.
    expect(await swarm.execInService(CACHE, 'wget', '-q', '-O', '-', 'http://api:8080/')).toMatch(/^api 1 /);
  });

  it('has an empty second plan, and updates no service on a second apply', async () => {
    const versions = await readVersions(FRONT, API, CACHE);
    await expectEmptyPlan();
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    expect(await readVersions(FRONT, API, CACHE)).toEqual(versions);
  });

  it('rotates a config, and updates only its service', async () => {
    const untouched = await readVersions(API, CACHE);
    firstConfigs = await listConfigs();
    head = fleet.push({ [`${SHOP}/index.html`]: 'Closed today\n' });
    await fleet.waitForReady(head, SHOP_ID);

    expect(await readPages()).toEqual(NODES.map(() => 'Closed today\n'));
    expect(await readVersions(API, CACHE)).toEqual(untouched);
    // Swarm's own rollback needs the previous config.
    expect(await listConfigs()).toHaveLength(2);
  });

  it('reverts a manual change of a service', async () => {
    await swarm.manager.docker('service', 'scale', '--detach', `${CACHE}=0`);
    await fleet.waitFor(
      () => inspectService(CACHE, '{{.Spec.Mode.Replicated.Replicas}}'),
      (replicas) => replicas === '1',
    );
    await swarm.waitForTasks(CACHE, 1);
    await fleet.waitForReady(head, SHOP_ID);
  });

  it("reports an update that Swarm rolls back with its task's error, and does not retry it", async () => {
    const tasks = await swarm.listRunningTasks(API);
    const broken = COMPOSE_FILE.replace('    secrets: [api_key]', '    entrypoint: [sh, -c, "exit 7"]\n$&');
    const bad = fleet.push({ [`${SHOP}/compose.yaml`]: broken });
    await fleet.waitFor(
      () => fleet.readConditions('Stalled'),
      (stalled) => stalled[SHOP_ID]?.status === 'True' && stalled[SHOP_ID].revision === bad,
    );
    expect((await fleet.readConditions('Ready'))[SHOP_ID]).toMatchObject({
      status: 'False',
      reason: 'RolledBack',
      message: expect.stringContaining('non-zero exit (7)'),
    });
    expect(await inspectService(API, '{{.UpdateStatus.State}}')).toBe('rollback_completed');

    // A restarted controller evaluates every stack, and has only its stored state to remember the failure by.
    const [versions, history] = [await readVersions(API), await readHistory()];
    await fleet.killController();
    const resync = await fleet.windlass('run', '--once');
    expect(resync.code, resync.err).not.toBe(0);
    expect([await readVersions(API), await readHistory()]).toEqual([versions, history]);
    expect(await swarm.listRunningTasks(API)).toEqual(tasks);
  });

  it('deploys the next good commit, and removes a config that no rollback needs', async () => {
    head = fleet.push({ [`${SHOP}/compose.yaml`]: COMPOSE_FILE, [`${SHOP}/index.html`]: 'Open again\n' });
    fleet.startController();
    await fleet.waitForReady(head, SHOP_ID);
    expect(await readPages()).toEqual(NODES.map(() => 'Open again\n'));
    expect((await listConfigs()).map((name) => firstConfigs.includes(name))).toEqual([false, false]);
  });

  it('adopts a stack of `docker stack deploy` and restarts only the service with a secret', {
    tags: 'release-only',
  }, async () => {
    const files = readFixture(LEGACY);
    files[`${LEGACY}/compose.yaml`] = COMPOSE_FILE.replace('28100', '28101');
    files[`${LEGACY}/stack.yaml`] += 'adopt: true\n';
    await swarm.deployStack(LEGACY, files, `${LEGACY}/compose.yaml`);
    const replicas = { front: 3, api: 2, cache: 1 };
    const waitForTasks = (): Promise<unknown[]> =>
      Promise.all(Object.entries(replicas).map(([name, count]) => swarm.waitForTasks(`${LEGACY}_${name}`, count)));
    const [front, , cache] = await waitForTasks();

    head = fleet.push(files);
    await fleet.waitForReady(head, `${LEGACY}@cluster`);
    // Swarm does not reveal a secret, so Windlass cannot know that the old one has the declared value.
    expect(await waitForTasks()).toEqual([front, expect.anything(), cache]);
    await expectEmptyPlan();
  });

  it('is pruned with its networks, but keeps its volume', { tags: 'release-only' }, async () => {
    head = fleet.push({ [LEGACY]: null });
    const listObjects = (kind: string): Promise<string> =>
      swarm.manager.docker(kind, 'ls', '--quiet', '--filter', `label=com.docker.stack.namespace=${LEGACY}`);
    await fleet.waitFor(
      () => Promise.all(['service', 'network'].map(listObjects)),
      (lists) => lists.join('') === '',
    );
    expect(await listObjects('volume')).toBe(`${LEGACY}_data`);
  });

  it('returns to Ready without a redeploy after a node is killed', { tags: 'release-only' }, async () => {
    await fleet.waitForReady(head, SHOP_ID);
    const [versions, history] = [await readVersions(FRONT, API, CACHE), await readHistory()];
    await swarm.hosts.node3.kill();
    await swarm.waitForNode('node3', 'down');
    await fleet.waitFor(
      () => swarm.listRunningTasks(API),
      (tasks) => tasks.length === 2 && tasks.every(({ node }) => node === 'node2'),
    );
    // A stored Ready could date from before the kill, so have the controller observe the Swarm again.
    const reconciled = await fleet.windlass('reconcile', SHOP_ID, '--wait');
    expect(reconciled.code, reconciled.err).toBe(0);
    await fleet.waitForReady(head, SHOP_ID);

    await expectEmptyPlan();
    expect([await readVersions(FRONT, API, CACHE), await readHistory()]).toEqual([versions, history]);
  });
});
