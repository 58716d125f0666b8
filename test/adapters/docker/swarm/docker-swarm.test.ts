// The Swarm adapter against fake managers: errors, credentials, fail-over and the cluster's identity.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { type DockerSwarmOptions, openDockerSwarm } from '../../../../src/adapters/docker/swarm/docker-swarm.ts';
import { run } from '../../../../src/adapters/process/run.ts';
import { createClusterCheck } from '../../../../src/operations/nodes/cluster-identity.ts';
import { applied } from '../../../core/diff/builders.ts';
import { SimEnvironment } from '../../../sim/sim-environment.ts';
import { type FakeEngine, type Handler, openFakeEngine } from '../fake-engine.ts';

const { signal } = new AbortController();
const SPEC = { Name: 'shop_web', TaskTemplate: { ContainerSpec: { Image: 'registry.example/web:1' } } };
const SERVICE = { ID: 'web', Version: { Index: 7 } };

const fail =
  (status: number, message: string): Handler =>
  (_request, response) =>
    response.writeHead(status).end(JSON.stringify({ message }));
const hang: Handler = () => {};
const disconnect: Handler = (request) => request.socket.destroy();
const listChanges = ({ requests }: FakeEngine): string[] => requests.filter((line) => !line.startsWith('GET'));

async function startManager(clusterId = 'cluster-1'): Promise<FakeEngine> {
  const engine = await openFakeEngine();
  onTestFinished(() => engine.stop());
  engine.on('GET /swarm', { ID: clusterId });
  engine.on('GET /info', { Swarm: { NodeID: 'own' } });
  for (const kind of ['services', 'tasks', 'nodes', 'networks', 'configs', 'secrets']) engine.on(`GET /${kind}`, []);
  engine.on('POST /services/create', { ID: 'created' });
  return engine;
}

function open(own: FakeEngine, others: readonly FakeEngine[] = [], options: Partial<DockerSwarmOptions> = {}) {
  const sim = new SimEnvironment();
  const toHost = ({ host }: FakeEngine) => ({ url: host, certificates: null, node: 'prod' });
  const swarm = openDockerSwarm({
    host: toHost(own),
    otherManagers: others.map(toHost),
    cluster: createClusterCheck(sim.deps, 'prod'),
    environment: { DOCKER_CONFIG: sim.dir },
    run,
    ...options,
  });
  onTestFinished(() => {
    swarm.close();
    sim.dispose();
  });
  return Object.assign(swarm, { deps: sim.deps });
}

describe('one manager', () => {
  it("reports a config's digest instead of its content", async () => {
    const engine = await startManager();
    engine.on('GET /configs', [{ ID: 'c', Spec: { Name: 'conf', Data: btoa('abc') } }]);
    const { configs, localNodeId } = await open(engine).observe();
    expect(localNodeId).toBe('own');
    const contentDigest = 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad';
    expect(configs).toEqual([{ ID: 'c', Spec: { Name: 'conf' }, contentDigest }]);
  });

  it.each([
    ['SWARM_NOT_MANAGER', 'not-manager', fail(503, "This node is not a swarm manager. Worker nodes can't be used")],
    ['SWARM_UNAVAILABLE', 'no-quorum', fail(500, 'rpc error: code = Unknown desc = The swarm does not have a leader.')],
    [
      'SWARM_UNAVAILABLE',
      'no-quorum',
      fail(500, 'rpc error: code = DeadlineExceeded desc = context deadline exceeded'),
    ],
    ['SWARM_UNAVAILABLE', 'locked', fail(503, 'Swarm is encrypted and needs to be unlocked before it can be used.')],
  ])('fails with %s (%s) instead of returning a part of the cluster', async (code, problem, handler) => {
    const engine = await startManager();
    engine.on('GET /tasks', handler);
    await expect(open(engine).observe()).rejects.toMatchObject({ code, data: { node: 'prod', problem } });
  });

  it('sends no change to a cluster that hangs', async () => {
    const engine = await startManager();
    engine.on('GET /swarm', hang);
    await expect(open(engine, [], { limits: { readMs: 50 } }).createService(SPEC, signal)).rejects.toMatchObject({
      code: 'SWARM_UNAVAILABLE',
      data: { problem: 'timeout' },
    });
    expect(listChanges(engine)).toEqual([]);
  });

  it('tells a version conflict and an object in use from a failure', async () => {
    const engine = await startManager();
    const swarm = open(engine);
    engine.on('POST /services/web/update', fail(500, 'rpc error: code = Unknown desc = update out of sequence'));
    engine.on('DELETE /secrets/used', fail(400, "secret 'a' is in use by the following service: shop_web"));
    engine.on('DELETE /networks/broken', fail(500, 'disk error'));
    expect(await swarm.updateService(SERVICE, SPEC, signal)).toBe(false);
    expect(await swarm.removeFile('secret', 'used', signal)).toBe(false);
    expect(await swarm.removeFile('secret', 'gone', signal)).toBe(true);
    await expect(swarm.removeNetwork('broken', signal)).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
  });

  it("passes on a credential helper's login in create and update, only for the image's registry", async () => {
    const folder = mkdtempSync(join(tmpdir(), 'wlt-swarm-auth-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, 'config.json'), JSON.stringify({ credHelpers: { 'registry.example': 'test' } }));
    const script = `#!/bin/sh\nread registry\necho '{"Username":"ci","Secret":"s3cret"}'\n`;
    writeFileSync(join(folder, 'docker-credential-test'), script, { mode: 0o755 });
    const engine = await startManager();
    const logins: unknown[] = [];
    const record: Handler = ({ headers }, response) => {
      const header = headers['x-registry-auth'];
      logins.push(header === undefined ? null : JSON.parse(Buffer.from(String(header), 'base64url').toString()));
      response.end('{}');
    };
    for (const route of ['POST /services/create', 'POST /services/web/update']) engine.on(route, record);
    const swarm = open(engine, [], { environment: { DOCKER_CONFIG: folder, PATH: `${folder}:/usr/bin:/bin` } });
    await swarm.createService(SPEC, signal);
    await swarm.updateService(SERVICE, SPEC, signal);
    await swarm.createService({ Name: 'public', TaskTemplate: { ContainerSpec: { Image: 'busybox' } } }, signal);
    const login = { username: 'ci', password: 's3cret', serveraddress: 'registry.example' };
    expect(logins).toEqual([login, login, null]);
  });

  it('accepts another cluster only while the node has no Swarm stack', async () => {
    const engine = await startManager();
    const swarm = open(engine);
    await swarm.observe();
    engine.on('GET /swarm', { ID: 'cluster-2' });
    await swarm.observe();
    swarm.deps.store.putApplied(applied(undefined, { stack: 'shop@prod', node: 'prod', runtime: 'swarm' }));
    engine.on('GET /swarm', { ID: 'cluster-3' });
    await expect(swarm.createService(SPEC, signal)).rejects.toMatchObject({
      code: 'SWARM_CHANGED',
      data: { clusterId: 'cluster-3', recordedClusterId: 'cluster-2' },
    });
    expect(listChanges(engine)).toEqual([]);
  });
});

describe('several managers', () => {
  it.each([
    ['drops its connections', 'GET /swarm', disconnect],
    ['hangs', 'GET /swarm', hang],
    ['was demoted', 'GET /swarm', fail(503, 'This node is not a swarm manager.')],
  ])('uses another one if the first %s', async (_, route, handler) => {
    const [own, other] = [await startManager(), await startManager()];
    const swarm = open(own, [other], { limits: { patienceMs: 20 } });
    expect((await swarm.observe()).localNodeId).toBe('own');
    own.on(route, handler);
    expect(await swarm.observe()).not.toHaveProperty('localNodeId');
    expect(await swarm.createService(SPEC, signal)).toBe('created');
    expect([listChanges(own).length, listChanges(other).length]).toEqual([0, 1]);
  });

  it('repeats a read, but never a change, whose manager is lost during the call', async () => {
    const [own, other] = [await startManager(), await startManager()];
    const swarm = open(own, [other], { limits: { patienceMs: 60_000 } });
    own.on('POST /services/create', disconnect);
    await expect(swarm.createService(SPEC, signal)).rejects.toMatchObject({
      code: 'SWARM_UNAVAILABLE',
      data: { problem: 'manager-lost' },
    });
    expect([listChanges(own).length, listChanges(other).length]).toEqual([1, 0]);

    other.on('GET /tasks', [{ ID: 'task' }]);
    own.on('GET /tasks', (request: Parameters<Handler>[0]) => {
      own.on('GET /swarm', disconnect);
      request.socket.destroy();
    });
    expect(await swarm.listTasks(signal)).toEqual([{ ID: 'task' }]);
  });

  it('never fails over to another cluster', async () => {
    const [own, foreign] = [await startManager(), await startManager('cluster-2')];
    const swarm = open(own, [foreign]);
    await swarm.observe();
    own.on('GET /swarm', disconnect);
    await expect(swarm.createService(SPEC, signal)).rejects.toMatchObject({
      code: 'SWARM_CHANGED',
      data: { codes: ['ENGINE_UNREACHABLE', 'SWARM_CHANGED'] },
    });
    expect(listChanges(foreign)).toEqual([]);
  });
});
