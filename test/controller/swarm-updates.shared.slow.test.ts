// The controller leaves rescheduling and failed updates to Swarm, and steps in only where Swarm has given up on good tasks.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { CRASHING, SwarmFixture, WEB } from '../operations/runtime/swarm-fixture.ts';
import { behaviours } from '../sim/docker/behaviour.ts';
import { READY } from './node-fleet.ts';

const withAction = (service: object, failure_action: string) => ({
  ...service,
  deploy: { replicas: 2, update_config: { failure_action } },
});

let shop: SwarmFixture;
beforeEach(() => {
  shop = new SwarmFixture();
});
afterEach(() => shop.dispose());

async function start(services: object, settings = ''): Promise<void> {
  shop.declare(services, settings);
  await shop.start();
  await shop.until({ shop: READY });
  shop.world.clearCalls();
}

it.each([
  ['rollback', 'False RolledBack'],
  ['pause', 'False Failed'],
])('sends an update once that ends in a %s, also across a restart', async (action, state) => {
  await start({ web: withAction(WEB, action) });
  shop.declare({ web: withAction(CRASHING, action) });
  await shop.until({ shop: state });
  expect(shop.readReady('shop')?.message).toContain('non-zero exit (3)');
  await shop.stop();
  shop.sim.crash();
  await shop.start();
  await shop.wait(20_000);
  expect(shop.readState('shop')).toBe(state);
  expect(shop.listCalls()).toEqual(['update shop_web']);
  shop.declare({ web: withAction({ image: 'windlass-test/web:2' }, action) });
  await shop.until({ shop: READY });
});

it('keeps an update paused when a commit changes another service, until a manual apply', async () => {
  const web = withAction({ image: 'windlass-test/none:1' }, 'pause');
  await start({ db: WEB, web: withAction(WEB, 'pause') });
  shop.declare({ db: WEB, web });
  await shop.until({ shop: 'False Failed' });
  shop.world.clearCalls();
  shop.declare({ db: { image: 'windlass-test/web:2' }, web });
  await shop.wait(20_000);
  expect(shop.listCalls()).toEqual(['update shop_db']);
  expect(shop.sim.deps.store.attempt('shop')?.lastFault?.code).toBe('UPDATE_PAUSED');
  await shop.stop();
  await shop.apply();
  expect(shop.listCalls()).toContain('update shop_web');
});

it('notices a rollback that happened during a crash, and retries only on a manual apply', async () => {
  shop.declare({ web: withAction(WEB, 'rollback') });
  await shop.apply();
  shop.declare({ web: withAction(CRASHING, 'rollback') });
  shop.world.clearCalls();
  shop.world.crashAt(1, 'after', 'mutating');
  await shop.apply();
  shop.sim.crash();
  await shop.wait(10_000);
  shop.world.clearCalls();
  await shop.start();
  await shop.until({ shop: 'False RolledBack' });
  expect(shop.listCalls()).toEqual([]);
  await shop.stop();
  expect(await shop.apply()).toMatchObject({ code: 'UPDATE_ROLLED_BACK', data: { log: ['boom'] } });
  expect(shop.listCalls()).toEqual(['update shop_web']);
});

it('rolls back only the services that Swarm has not', async () => {
  await start({ db: WEB, web: withAction(WEB, 'rollback') }, 'onFailure: rollback');
  shop.declare({ db: { image: 'windlass-test/web:2' }, web: withAction(CRASHING, 'rollback') }, 'onFailure: rollback');
  await shop.until({ shop: 'False RolledBack' });
  await shop.wait(20_000);
  expect(shop.listCalls()).toEqual(['update shop_db', 'update shop_web', 'update shop_db']);
  expect(shop.readContainer('db').Image).toBe(WEB.image);
  expect(shop.sim.deps.store.attempt('shop')).toBeNull();
});

it('heals the unchanged services while an update is rolled back', async () => {
  await start({ db: WEB, side: WEB, web: withAction(WEB, 'rollback') });
  shop.declare({ db: WEB, side: { image: 'windlass-test/web:2' }, web: withAction(CRASHING, 'rollback') });
  await shop.until({ shop: 'False RolledBack' });
  shop.world.clearCalls();
  shop.swarm.removeService('shop_db');
  await shop.wait(10_000);
  expect(shop.listCalls()).toEqual(['create shop_db']);
});

it.each([
  ['heal', ['update shop_web']],
  ['warn', []],
])('follows drift: %s', async (policy, calls) => {
  await start({ web: WEB }, `drift: ${policy}`);
  shop.swarm.scale('shop_web', 3);
  await shop.wait(10_000);
  expect(shop.listCalls()).toEqual(calls);
});

it('shows why a task is pending while the deploy still waits', async () => {
  shop.declare({ web: { ...WEB, deploy: { placement: { constraints: ['node.labels.disk == ssd'] } } } });
  await shop.start();
  await shop.wait(3_000);
  expect(shop.readReady('shop')).toMatchObject({
    reason: 'Progressing',
    message: expect.stringContaining('no suitable node'),
  });
  shop.swarm.addNode('fast', { labels: { disk: 'ssd' } });
  await shop.until({ shop: READY });
});

it('runs a failing job `oneShotAttempts` times', async () => {
  const job = { ...CRASHING, deploy: { mode: 'replicated-job', restart_policy: { condition: 'none' } } };
  shop.declare({ job }, 'oneShotAttempts: 2');
  await shop.start();
  await shop.wait(60_000);
  expect(shop.listCalls()).toEqual(['create shop_job', 'update shop_job']);
  expect(shop.sim.deps.store.attempt('shop')).toMatchObject({ oneShotFailures: 2 });
});

it('redacts the error of a task', async () => {
  shop.sim.deps.hide('hunter2');
  shop.world.setBehaviour('shop/web', { kind: 'refuse', message: 'cannot run hunter2' });
  shop.declare({ web: WEB });
  await shop.start();
  await shop.until({ shop: 'False CrashLoop' });
  expect(shop.readReady('shop')?.message).toContain('cannot run [redacted]');
  expect(JSON.stringify(shop.sim.deps.store.conditions('shop'))).not.toContain('hunter2');
});

it('does not count the tasks of a dead node, and is Ready again without a deploy', async () => {
  await start({ agent: { ...WEB, deploy: { mode: 'global' } }, web: { ...WEB, deploy: { replicas: 3 } } });
  shop.swarm.setNodeState('worker1', 'down');
  expect(await shop.evaluate()).toMatchObject({
    diff: { changes: [] },
    health: { state: 'waiting', problems: [{ service: 'web' }] },
  });
  await shop.wait(20_000);
  expect((await shop.evaluate()).health.state).toBe('healthy');
  await shop.until({ shop: READY });
  expect(shop.listCalls()).toEqual([]);
});

describe('a paused update', () => {
  const release = (RELEASE: string, replicas = 1) => ({ ...WEB, environment: { RELEASE }, deploy: { replicas } });
  const listReleases = () => shop.swarm.liveTasks('shop_web').flatMap(({ Spec }) => Spec.ContainerSpec.Env);
  const isPaused = () => shop.swarm.service('shop_web').UpdateStatus?.State === 'paused';

  async function failUntilPaused(): Promise<void> {
    shop.world.setBehaviour('shop/web', { kind: 'unhealthy' });
    while (isPaused()) await shop.wait(250);
    while (!isPaused()) await shop.wait(250);
    shop.world.setBehaviour('shop/web', null);
  }

  it.each([1, 3])('of %d replicas goes on within a deploy that also restarts the database', async (replicas) => {
    await start({ db: release('1'), web: release('1', replicas) }, 'onFailure: rollback');
    shop.declare({ db: release('2'), web: release('2', replicas) }, 'onFailure: rollback');
    await failUntilPaused();
    await shop.until({ shop: READY });
    expect(listReleases()).toEqual(Array(replicas).fill('RELEASE=2'));
    expect(shop.sim.deps.store.runs({ stack: 'shop' }).map(({ outcome }) => outcome)).toEqual([
      'succeeded',
      'succeeded',
    ]);
  });

  it('goes on after its deploy has failed, also in a new controller', async () => {
    await start({ web: release('1', 3) });
    shop.declare({ web: release('2', 3) });
    await failUntilPaused();
    await shop.until({ shop: 'False Failed' });
    await shop.stop();
    shop.sim.crash();
    await shop.start();
    await shop.until({ shop: READY });
    expect(listReleases()).toEqual(Array(3).fill('RELEASE=2'));
  });

  it('stays paused if each new task runs for a while and then crashes', async () => {
    await start({ db: release('1'), web: release('1', 3) });
    shop.declare({ db: release('2'), web: release('2', 3) });
    await failUntilPaused();
    shop.world.setBehaviour('shop/web', { kind: 'exit', code: 1, afterMs: 4_000 });
    await shop.until({ shop: 'False Failed' });
    await shop.wait(20_000);
    expect(shop.listCalls()).toEqual(['update shop_db', 'update shop_web']);
    expect(listReleases().filter((entry) => entry === 'RELEASE=1')).toHaveLength(2);
  });

  it('is continued only `oneShotAttempts` times', async () => {
    await start({ db: release('1'), web: release('1', 4) });
    shop.declare({ db: release('2'), web: release('2', 4) }, 'oneShotAttempts: 1');
    await failUntilPaused();
    await shop.wait(7_000);
    await failUntilPaused();
    await shop.wait(30_000);
    expect(shop.readState('shop')).toBe('False Failed');
    expect(shop.listCalls()).toEqual(['update shop_db', 'update shop_web', 'update shop_web']);
  });
});

describe('a replica that never crashed', () => {
  it.each([
    [{ condition: 'none' }, 1],
    [{ max_attempts: 1 }, 2],
  ])('is healed once %j allows no task after a lost node', async (restart_policy, losses) => {
    await start({ web: { ...WEB, deploy: { restart_policy } } });
    const listWanted = () => shop.swarm.liveTasks('shop_web').filter(({ DesiredState }) => DesiredState === 'running');
    for (let loss = 0; loss < losses; loss++) {
      expect(shop.listCalls()).toEqual([]);
      const node = shop.swarm.nodes.find(({ ID }) => ID === listWanted()[0]?.NodeID);
      shop.swarm.setNodeState(node?.Description?.Hostname ?? '', 'down');
      await shop.wait(10_000);
    }
    await shop.until({ shop: READY });
    expect(shop.listCalls()).toEqual(['update shop_web']);
    expect(listWanted()).toHaveLength(1);
  });

  it('waits for the node that has its data', async () => {
    await start({ web: { ...WEB, volumes: ['/srv/photos:/data'], deploy: { restart_policy: { condition: 'none' } } } });
    const node = shop.swarm.nodes.find(({ ID }) => ID === shop.swarm.liveTasks('shop_web')[0]?.NodeID);
    shop.swarm.setNodeState(node.Description.Hostname, 'down');
    await shop.wait(20_000);
    expect(shop.listCalls()).toEqual([]);
    expect(shop.readState('shop')).not.toBe(READY);
    shop.swarm.setNodeState(node.Description.Hostname, 'ready');
    await shop.until({ shop: READY });
  });

  it.each([
    [{ 'x-windlass': { oneShot: false } }, ['update shop_web']],
    [{}, []],
  ])('and exits with 0 is healed unless it may be a job: %j', async (role, calls) => {
    await start({ web: { ...WEB, ...role, deploy: { restart_policy: { condition: 'on-failure' } } } });
    shop.swarm.crashTask(shop.swarm.liveTasks('shop_web')[0]!, 0);
    await shop.wait(20_000);
    expect(shop.listCalls()).toEqual(calls);
  });
});

describe('a task that waits for its first health check', () => {
  const SLOW = { image: 'windlass-test/web:2', healthcheck: { test: ['CMD', 'true'] } };

  it('is explained if its interval is long', async () => {
    const settings = { container: {}, image: {}, others: { healthcheck: { interval: 300e9 } } };
    vi.spyOn(shop.sim.deps.engine, 'readSettings').mockResolvedValue(settings);
    await start({ web: WEB });
    shop.world.setBehaviour(SLOW.image, behaviours.slowStart(40_000));
    shop.declare({ web: SLOW });
    await shop.wait(8_000);
    // Unlike the engine, the simulator names a task's container only once the task runs.
    for (const { Status } of shop.swarm.liveTasks('shop_web'))
      Object.assign(Status, { ContainerStatus: { ContainerID: 'starting', ExitCode: 0 } });
    await shop.wait(17_000);
    expect(shop.readReady('shop')?.message).toMatch(/service web, whose interval is 5m/);
  });

  it('is replaced when its host file is corrected', async () => {
    const overlay = join(shop.sim.dir, 'overlay');
    mkdirSync(join(overlay, 'stacks/shop'), { recursive: true });
    writeFileSync(join(overlay, 'stacks/shop/.env'), 'TOKEN=typo\n');
    shop.sim.useOverlay(overlay);
    await start({ web: WEB });
    shop.world.setBehaviour(SLOW.image, behaviours.slowStart(3_600_000));
    shop.declare({ web: { ...SLOW, environment: { MODE: '$TOKEN' } } });
    await shop.wait(10_000);
    expect(shop.listCalls()).toEqual(['update shop_web']);
    writeFileSync(join(overlay, 'stacks/shop/.env'), 'TOKEN=corrected\n');
    await shop.wait(15_000);
    expect(shop.listCalls()).toEqual(['update shop_web', 'update shop_web']);
  });
});
