// Migrations and batched updates on the simulator: their order, their failures, and a crash at every engine call.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { unquiesceStack } from '../../../../src/operations/lifecycle/quiesce.ts';
import { runLifecycleAction } from '../../../../src/operations/lifecycle/start-stop.ts';
import type { EvaluatedStack } from '../../../../src/operations/resolve/evaluated-stack.ts';
import { windlass } from '../../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../../sim/sim-environment.ts';

let sim: SimEnvironment;
afterEach(() => sim.dispose());

const START_FIRST = { order: 'start-first' };
const DRAIN = { 'x-windlass': { drain: { command: ['true'], delay: '1s' } } };

const web = (version: number, config: object | null = START_FIRST, more: object = {}, replicas = 1) => ({
  image: 'windlass-test/web:1',
  labels: { version: String(version) },
  healthcheck: { test: ['CMD', 'true'] },
  deploy: { replicas, ...(config ? { update_config: config } : {}) },
  ...more,
});
const CRASHES = { command: ['sh', '-c', 'echo bad config; exit 3'] };

function push(services: object, files: Record<string, string> = {}): void {
  sim.source.push({ 'stacks/shop/compose.yaml': JSON.stringify({ services }), ...files });
}

async function apply() {
  sim.world.clearCalls();
  return (await sim.apply())?.failures.get('shop');
}

async function deploy(services: object, files: Record<string, string> = {}): Promise<void> {
  sim = new SimEnvironment();
  push(services, files);
  expect(await apply()).toBeUndefined();
}

const listContainers = (service = 'web') =>
  [...sim.world.engine.containers.values()].filter(({ spec }) => spec.labels['com.docker.compose.service'] === service);
const describeAll = (service = 'web') =>
  listContainers(service).map(({ name, state, spec }) => `${name} v${spec.labels['version']} ${state}`);
const listMethods = () => sim.world.mutatingCalls().map(({ method }) => method);
const evaluate = async () => (await sim.evaluate())[0] as EvaluatedStack;
const readMountedFile = async () =>
  readFileSync(join((await evaluate()).resolved.desired.projectDir, 'conf/a'), 'utf8');

/** Tracks the extremes of the numbers of healthy and of all containers, after each engine event. */
function watchCapacity() {
  const seen = { minHealthy: Number.POSITIVE_INFINITY, maxTotal: 0 };
  sim.world.engine.listeners.add(() => {
    const containers = listContainers();
    const healthy = containers.filter(({ state, health }) => state === 'running' && health === 'healthy');
    seen.minHealthy = Math.min(seen.minHealthy, healthy.length);
    seen.maxTotal = Math.max(seen.maxTotal, containers.length);
  });
  return seen;
}

describe('a start-first update', () => {
  it('starts, drains and removes in that order, and leaves an empty plan', async () => {
    await deploy({ web: web(1, START_FIRST, DRAIN) });
    const seen = watchCapacity();
    for (const version of [2, 3]) {
      push({ web: web(version, START_FIRST, DRAIN) });
      expect((await evaluate()).diff.changes).toMatchObject([{ repair: 'recreate', order: 'start-first' }]);
      expect(await apply()).toBeUndefined();
      expect(listMethods()).toEqual(['up', 'rename', 'exec', 'remove']);
      expect(describeAll()).toEqual([`shop-web-${version} v${version} running`]);
      expect(await sim.apply()).toBeNull();
    }
    expect(seen).toEqual({ minHealthy: 1, maxTotal: 2 });
  });

  it.each([
    ['exits', CRASHES],
    ['is restarted', { ...CRASHES, restart: 'always' }],
    ['exits within `monitor`', { command: ['sh', '-c', 'echo bad config; sleep 4; exit 3'] }],
  ])('removes a new container that %s, and reverts the mounted files', async (_name, broken) => {
    const config = { ...START_FIRST, monitor: '6s' };
    const volumes = ['./conf:/conf:ro'];
    await deploy({ web: web(1, config, { volumes }) }, { 'stacks/shop/conf/a': 'old' });
    const seen = watchCapacity();
    push({ web: web(2, config, { volumes, ...broken }) }, { 'stacks/shop/conf/a': 'new' });
    const fault = await apply();
    expect(fault).toMatchObject({ code: 'SERVICE_CRASHED', data: { service: 'web' } });
    expect(fault?.data['log']).toContain('bad config');
    expect(describeAll()).toEqual(['shop-web-1 v1 running']);
    expect(seen.minHealthy).toBe(1);
    expect(await readMountedFile()).toBe('old');
  });

  it('runs `pre_stop` in the old container, and continues after a failed drain command', async () => {
    const more = { pre_stop: [{ command: ['true'] }], 'x-windlass': { drain: { command: 'exit 1' } } };
    await deploy({ web: web(1, START_FIRST, more) });
    push({ web: web(2, START_FIRST, more) });
    expect(await apply()).toBeUndefined();
    expect(listMethods()).toEqual(['up', 'rename', 'exec', 'exec', 'remove']);
  });

  it('updates the dependencies before the service, and its dependents only if it succeeds', async () => {
    const services = (version: number, more = {}) => ({
      db: web(version, null),
      web: web(version, START_FIRST, { depends_on: { db: { condition: 'service_healthy' } }, ...more }),
      worker: web(version, null, { depends_on: ['web'] }),
    });
    await deploy(services(1));
    push(services(2, CRASHES));
    expect(await apply()).toMatchObject({ code: 'SERVICE_CRASHED' });
    expect(['db', 'web', 'worker'].flatMap((name) => describeAll(name))).toEqual([
      'shop-db-1 v2 running',
      'shop-web-1 v1 running',
      'shop-worker-1 v1 running',
    ]);
  });

  it.each([
    ['a fixed host port', { ports: ['8080:80'] }],
    ['a container name', { container_name: 'shop-web-1' }],
    ['an anonymous volume', { volumes: ['/data'] }],
    ['the host network', { network_mode: 'host' }],
    ['a static address', { mac_address: '02:00:00:00:00:01' }],
    ['a pre_start hook', { pre_start: [{ command: ['true'] }] }],
  ])('falls back to a plain recreate with a warning, for %s', async (_name, more) => {
    await deploy({ web: web(1, START_FIRST, more) });
    push({ web: web(2, START_FIRST, more) });
    const { diff } = await evaluate();
    expect(diff.warnings).toHaveLength(1);
    expect(diff.changes.map(({ order }) => order)).toEqual([undefined]);
    const { out } = await windlass(sim, ['validate', '-o', 'json']);
    expect(JSON.parse(out).diagnostics).toMatchObject([{ severity: 'warning', code: 'UPDATE_CONFIG_IGNORED' }]);
    expect(await apply()).toBeUndefined();
    expect(describeAll()).toEqual(['shop-web-1 v2 running']);
  });

  it('warns about each key that it does not honour', async () => {
    sim = new SimEnvironment();
    push({ web: web(1, { ...START_FIRST, failure_action: 'continue', max_failure_ratio: 0.5 }) });
    const { out } = await windlass(sim, ['validate', '-o', 'json']);
    expect(JSON.parse(out).diagnostics).toMatchObject(Array(2).fill({ code: 'UPDATE_CONFIG_IGNORED' }));
  });

  it.each([{ delay: 5 }, { delay: '2h' }, { command: [] }, { timeout: '5s' }, { dealy: '5s' }, 'soon'])(
    'rejects the drain setting %j',
    async (drain) => {
      sim = new SimEnvironment();
      push({ web: web(1, START_FIRST, { 'x-windlass': { drain } }) });
      expect(await sim.evaluate()).toMatchObject([{ kind: 'invalid', diagnostics: [{ code: 'SPEC_INVALID' }] }]);
    },
  );
});

describe('batches', () => {
  it.each([
    ['start-first', undefined, { minHealthy: 4, maxTotal: 5 }, 4],
    ['start-first', 3, { minHealthy: 4, maxTotal: 7 }, 2],
    ['start-first', 0, { minHealthy: 4, maxTotal: 8 }, 1],
    ['stop-first', undefined, { minHealthy: 3, maxTotal: 4 }, 4],
    ['stop-first', 2, { minHealthy: 2, maxTotal: 4 }, 2],
  ])('%s with parallelism %s', async (order, parallelism, capacity, batches) => {
    const config = { order, parallelism, delay: '1m' };
    await deploy({ web: web(1, config, {}, 4) });
    const seen = watchCapacity();
    const startMs = sim.clock.nowMs();
    push({ web: web(2, config, {}, 4) });
    expect(await apply()).toBeUndefined();
    expect(seen).toEqual(capacity);
    expect(Math.floor((sim.clock.nowMs() - startMs) / 60_000)).toBe(batches - 1);
    expect(describeAll()).toEqual(Array(4).fill(expect.stringContaining('v2 running')));
    expect(await sim.apply()).toBeNull();
  });

  it('loses no further replica when a failed stop-first update is retried or replaced', async () => {
    const config = { parallelism: 1 };
    await deploy({ web: web(1, config, {}, 3) });
    const seen = watchCapacity();
    push({ web: web(2, config, CRASHES, 3) });
    for (const _attempt of [1, 2]) expect(await apply()).toMatchObject({ code: 'SERVICE_CRASHED' });
    push({ web: web(3, config, {}, 3) });
    expect(await apply()).toBeUndefined();
    expect(seen.minHealthy).toBe(2);
    expect(describeAll()).toEqual(Array(3).fill(expect.stringContaining('v3 running')));
  });

  it.each([1, 4])('changes the replica count from 2 to %i in the same update', async (replicas) => {
    await deploy({ web: web(1, START_FIRST, {}, 2) });
    const seen = watchCapacity();
    push({ web: web(2, START_FIRST, {}, replicas) });
    expect(await apply()).toBeUndefined();
    expect(seen.minHealthy).toBe(Math.min(2, replicas));
    expect(describeAll()).toEqual(Array(replicas).fill(expect.stringContaining('v2 running')));
  });
});

describe('a crash at any step of a start-first update', () => {
  // Each of the two replicas takes an up, a rename, an exec and a removal. Only an up can be interrupted midway.
  const points = [1, 2, 3, 4, 5, 6, 7, 8].flatMap((call) =>
    (call % 4 === 1 ? (['during', 'after'] as const) : (['after'] as const)).flatMap((when) =>
      [2, 3, 1].map((version) => ({ call, when, version })),
    ),
  );

  it.each(points)(
    'keeps the capacity $when call $call, and then deploys v$version',
    async ({ call, when, version }) => {
      await deploy({ web: web(1, START_FIRST, DRAIN, 2) });
      const seen = watchCapacity();
      push({ web: web(2, START_FIRST, DRAIN, 2) });
      sim.world.clearCalls();
      sim.world.crashAt(call, when, 'mutating');
      await sim.apply().catch(() => {});
      expect(sim.world.mutatingCalls().at(call - 1)?.outcome).toBe('crash');
      const drained = sim.world.mutatingCalls().filter(({ method }) => method === 'exec');
      sim.crash();
      push({ web: web(version, START_FIRST, DRAIN, 2) });
      expect(await apply()).toBeUndefined();
      expect(describeAll()).toEqual(Array(2).fill(expect.stringMatching(`^shop-web-\\d+ v${version} running`)));
      expect(drained.filter(({ target }) => sim.world.engine.containers.has(target))).toEqual([]);
      expect(seen.minHealthy).toBe(2);
      expect(await sim.apply()).toBeNull();
    },
  );
});

describe('a migration', () => {
  const services = (version: number, script = 'sleep 5', app = 'app') => ({
    db: web(version, null),
    migrate: {
      image: 'windlass-test/busybox:1',
      labels: { version: String(version) },
      command: ['sh', '-c', script],
      depends_on: { db: { condition: 'service_healthy' } },
    },
    [app]: web(version, null, {
      volumes: ['./conf:/conf:ro'],
      depends_on: {
        db: { condition: 'service_healthy', restart: true },
        migrate: { condition: 'service_completed_successfully' },
      },
    }),
  });

  it.each(['app', 'renamed'])('that fails leaves the old server and its files, if it is now called %s', async (app) => {
    await deploy(services(1), { 'stacks/shop/conf/a': 'old' });
    const { startOrder } = sim.world.container('shop-app-1');
    push(services(2, 'echo no such column; sleep 5; exit 4', app), { 'stacks/shop/conf/a': 'new' });
    expect(await apply()).toMatchObject({
      code: 'ONE_SHOT_FAILED',
      data: { service: 'migrate', exitCode: 4, log: ['no such column'] },
    });
    expect(sim.world.container('shop-app-1')).toMatchObject({ state: 'running', startOrder });
    expect(describeAll('db')).toEqual(['shop-db-1 v2 running']);
    expect(await readMountedFile()).toBe('old');

    push(services(3, 'true', app));
    expect(await apply()).toBeUndefined();
    expect([...new Set(['app', app])].flatMap((name) => describeAll(name))).toEqual([`shop-${app}-1 v3 running`]);
    expect(await sim.apply()).toBeNull();
  });

  it('waits for a dependency that an interrupted deploy has started', async () => {
    await deploy(services(1), { 'stacks/shop/conf/a': 'old' });
    push(services(2));
    sim.world.crashAt(1, 'during', 'mutating');
    await sim.apply().catch(() => {});
    sim.crash();
    sim.world.engine.start(sim.world.container('shop-db-1'));
    const healthAtStart: string[] = [];
    sim.world.engine.listeners.add(({ action, service }) => {
      if (action === 'start' && service === 'migrate') healthAtStart.push(sim.world.container('shop-db-1').health);
    });
    expect(sim.world.container('shop-db-1').health).toBe('starting');
    expect(await apply()).toBeUndefined();
    expect(healthAtStart).toEqual(['healthy']);
  });

  it('that still runs after a crash is awaited, and not started again', async () => {
    await deploy(services(1), { 'stacks/shop/conf/a': 'old' });
    push(services(2, 'sleep 60; exit 4'));
    sim.world.crashAt(1, 'after', 'mutating');
    await sim.apply().catch(() => {});
    sim.crash();
    expect(await apply()).toMatchObject({ code: 'ONE_SHOT_FAILED' });
    expect(listMethods()).toEqual([]);
    expect(describeAll('app')).toEqual(['shop-app-1 v1 running']);
  });
});

describe('a service with `pre_start` hooks', () => {
  it('is not started without them after an interrupted restart', async () => {
    await deploy({ web: web(1, null, { pre_start: [{ command: ['true'] }] }) });
    const { signal } = new AbortController();
    sim.world.crashAt(2, 'before', 'mutating');
    await sim.run(runLifecycleAction(sim.ctx, 'shop', 'restart', signal)).catch(() => {});
    sim.crash();
    await sim.run(unquiesceStack(sim.ctx, 'shop', { signal }));
    expect(describeAll()).toEqual(['shop-web-1 v1 exited']);
    expect(await apply()).toBeUndefined();
    expect(listMethods()).toEqual(['up']);
  });

  it('is started only through Compose', async () => {
    await deploy({ web: web(1, null, { pre_start: [{ command: ['true'] }] }) });
    sim.world.engine.stop(sim.world.container('shop-web-1'));
    expect(await apply()).toBeUndefined();
    expect(listMethods()).toEqual(['up']);
  });
});
