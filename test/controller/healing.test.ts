// The controller restores the applied revision and nothing else, whatever has happened to a newer one.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { acknowledgeData } from '../../src/app/stacks/left-behind.ts';
import { triggerReconcile } from '../../src/app/system/controller-link.ts';
import { Controller } from '../../src/controller/controller.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { State } from '../../src/state/state.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';

interface Shop {
  readonly migration?: string;
  readonly app?: string;
  readonly db?: string;
  readonly settings?: string;
}

const shop = ({ migration = 'true', app = 'web:1', db = 'web:1', settings = '' }: Shop = {}) => ({
  'shop/stack.yaml': STACK + settings,
  'shop/compose.yaml': `services:
  db: { image: "windlass-test/${db}", volumes: ["data:/data"] }
  migrate:
    image: windlass-test/busybox:1
    command: [sh, -c, "${migration}"]
    depends_on: [db]
  app:
    image: "windlass-test/${app}"
    depends_on: { migrate: { condition: service_completed_successfully } }
  debug: { image: "windlass-test/web:1", profiles: [debug] }
volumes: { data: {} }
`,
});

let sim: SimEnvironment;
let controller: Controller | null;
let watch: AbortController;
/** The services whose containers were started, in order. */
let starts: string[];

beforeEach(() => {
  sim = new SimEnvironment();
  controller = null;
  starts = [];
  watch = new AbortController();
  void (async () => {
    for await (const { action, service } of sim.deps.engine.events(watch.signal))
      if (action === 'start') starts.push(service);
  })();
});

afterEach(async () => {
  await stopController();
  watch.abort();
  sim.dispose();
});

async function startController(): Promise<void> {
  controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.start());
}

async function stopController(): Promise<void> {
  if (controller) await sim.run(controller.stop());
  controller = null;
}

const pass = (ms: number) => sim.run(sim.clock.sleep(ms));

async function until(isDone: () => boolean): Promise<void> {
  for (let waitedMs = 0; waitedMs < 120_000 && !isDone(); waitedMs += 250) await pass(250);
  expect(isDone(), JSON.stringify(sim.deps.store.conditions('shop'))).toBe(true);
}

function condition(type = 'Ready'): string {
  const found = sim.deps.store.conditions('shop').find((entry) => entry.type === type);
  return `${found?.status} ${found?.reason}`;
}

const isReady = () => condition() === 'True Succeeded';
const isStalled = () => condition('Stalled') === 'True OneShotFailed';
const find = (service: string) => sim.world.containersOf('shop').find(({ name }) => name === `shop-${service}-1`);
const isRunning = (service: string) => find(service)?.state === 'running';
const countStarts = (service: string) => starts.filter((name) => name === service).length;
const countDeploys = () => sim.deps.store.runs({ stack: 'shop' }).filter((run) => run.operation === 'deploy').length;

async function deployed(files: Record<string, string> = shop()): Promise<void> {
  sim.source.push(files);
  await startController();
  await until(isReady);
}

describe('a completed one-shot whose container was removed', () => {
  beforeEach(async () => {
    await deployed();
    sim.world.remove('shop-migrate-1');
    await pass(3_000);
  });

  it('is no drift, and does not run when its dependent is healed or updated', async () => {
    expect(isReady()).toBe(true);
    expect(await sim.evaluate()).toMatchObject([{ diff: { changes: [] } }]);
    sim.world.remove('shop-app-1');
    await until(() => isRunning('app') && isReady());
    sim.source.push(shop({ app: 'web:2' }));
    await until(() => countDeploys() === 2 && isReady());
    expect(countStarts('migrate')).toBe(1);
    expect(sim.deps.store.applied('shop')?.roles['migrate']).toBe('completed');
  });

  it('runs when its definition changes', async () => {
    sim.source.push(shop({ migration: 'echo two' }));
    await until(() => countDeploys() === 2 && isReady());
    expect(countStarts('migrate')).toBe(2);
  });

  it('runs when the data that it set up was deleted too', async () => {
    await stopController();
    for (const service of ['app', 'db']) sim.world.remove(`shop-${service}-1`);
    sim.world.engine.removeVolume('shop_data');
    await startController();
    await until(() => sim.deps.state.stack.startHolds.get('shop') !== null);
    await sim.run(acknowledgeData(new OperationContext(sim.deps), { stack: 'shop' }));
    await until(() => isRunning('app') && isReady());
    expect(countStarts('migrate')).toBe(2);
  });
});

it('does not rerun a completed one-shot whose limits were changed', async () => {
  await deployed();
  sim.world.update('shop-migrate-1', { memoryBytes: 2 ** 26 });
  await pass(5_000);
  expect([countStarts('migrate'), isReady()]).toEqual([1, true]);
});

it('removes only the containers that `docker compose up --remove-orphans` removes', async () => {
  await deployed();
  const add = (name: string, labels: Record<string, string>) =>
    sim.world.addExternalContainer(name, { labels: { 'com.docker.compose.project': 'shop', ...labels } });
  const service = 'com.docker.compose.service';
  const hash = { 'com.docker.compose.config-hash': 'abc' };
  add('shop-sibling-1', {});
  add('shop-built-1', { [service]: 'app' });
  add('shop-debug-1', { [service]: 'debug', ...hash });
  add('shop-orphan-1', { [service]: 'orphan', ...hash });
  await until(() => find('orphan') === undefined && isReady());
  expect(['sibling', 'built', 'debug'].map(isRunning)).toEqual([true, true, true]);
});

it('heals at startup the drift that only an inspect shows', async () => {
  await deployed();
  await stopController();
  sim.world.update('shop-app-1', { restart: 'always' });
  await startController();
  await until(() => find('app')?.resources.restart === 'no');
});

describe('Ready', () => {
  const single = (keys: string) => ({
    'shop/compose.yaml': `services:\n  app: { image: windlass-test/web:1, ${keys} }\n`,
  });

  it('is False after a `restart: "no"` service exits with 0, until it is declared a job', async () => {
    await deployed(single('restart: "no"'));
    sim.world.crash('shop-app-1', 0);
    await until(() => condition() === 'False Unhealthy');
    sim.source.push(single('restart: "no", x-windlass: { oneShot: true }'));
    await until(isReady);
    expect(countStarts('app')).toBe(1);
  });

  it('returns when a declared server with `restart: "no"` is restarted', async () => {
    await deployed(single('restart: "no", x-windlass: { oneShot: false }'));
    sim.world.crash('shop-app-1', 0);
    await until(() => countStarts('app') === 2 && isReady());
  });

  for (const drift of ['warn', 'off'])
    it.each(['stop', 'pause', 'remove'] as const)(`is not True after a %s under drift: ${drift}`, async (action) => {
      await deployed(shop({ settings: `drift: "${drift}"\n` }));
      sim.world[action]('shop-app-1');
      await pass(10_000);
      expect([isRunning('app'), isReady()]).toEqual([false, false]);
    });
});

describe('a newer commit in backoff', () => {
  it('does not delay a heal, and is not retried early', async () => {
    await deployed();
    sim.source.push(shop({ app: 'typo:1' }));
    await until(() => countDeploys() === 6);
    await pass(1_000);
    sim.world.kill('shop-app-1');
    await until(() => isRunning('app'));
    await pass(3_000);
    sim.world.kill('shop-app-1');
    await until(() => isRunning('app'));
    await pass(3_000);
    expect([countDeploys(), condition()]).toEqual([6, 'False ImageMissing']);
    await until(() => countDeploys() === 7);
  });

  it('does not delay the heal of a server that its failed deploy left unchanged', async () => {
    await deployed();
    sim.world.setBehaviour('windlass-test/web:2', { kind: 'exit', code: 1, afterMs: 100 });
    sim.source.push(shop({ app: 'web:2' }));
    await until(() => countDeploys() === 6);
    await pass(3_000);
    const appStarts = countStarts('app');
    sim.world.crash('shop-db-1');
    await until(() => isRunning('db'));
    expect([countDeploys(), countStarts('app')]).toEqual([6, appStarts]);
  });
});

it('heals a crash while the heal of another service is in backoff', async () => {
  const countFailedHeals = () => sim.deps.store.runs({ stack: 'shop', outcome: 'failed' }).length;
  await deployed();
  sim.world.setBehaviour('shop/app', { kind: 'refuse', message: 'cannot start' });
  sim.world.crash('shop-app-1');
  await until(() => countFailedHeals() === 6);
  const appStarts = countStarts('app');
  sim.world.crash('shop-db-1');
  await until(() => isRunning('db'));
  expect([countFailedHeals(), countStarts('app')]).toEqual([6, appStarts]);
});

describe('a failing migration', () => {
  async function stalled(change: Shop = {}): Promise<void> {
    await deployed();
    starts.length = 0;
    sim.source.push(shop({ migration: 'exit 1', app: 'web:2', ...change }));
    await until(isStalled);
  }

  it('stalls after one attempt, also across a restart, while the old server keeps running', async () => {
    await stalled();
    await stopController();
    await startController();
    await pass(30_000);
    expect([isStalled(), starts]).toEqual([true, ['migrate']]);
    expect(find('app')).toMatchObject({ state: 'running', spec: { image: 'windlass-test/web:1' } });
  });

  it('gets the attempts of `oneShotAttempts`', async () => {
    await stalled({ settings: 'oneShotAttempts: 2\n' });
    await pass(10_000);
    expect(countStarts('migrate')).toBe(2);
  });

  it('runs once more for `reconcile`, for `apply` and for a commit that changes it', async () => {
    await stalled({ migration: 'sleep 2; exit 1' });
    // The controller looks for triggers only after another connection has written to the store.
    const store = openStore({ directory: sim.dir });
    const cli = new OperationContext({ ...sim.deps, store, state: new State(store) });
    expect(await sim.run(triggerReconcile(cli, 'shop', true, 30_000)).finally(() => store.close())).toBe(true);
    expect(isStalled()).toBe(false);
    await pass(30_000);
    expect([countStarts('migrate'), isStalled()]).toEqual([2, true]);
    await stopController();
    expect((await sim.apply())?.failures.get('shop')?.code).toBe('ONE_SHOT_FAILED');
    await startController();
    sim.source.push(shop({ migration: 'exit 2', app: 'web:2' }));
    await pass(30_000);
    expect([countStarts('migrate'), isStalled()]).toEqual([4, true]);
    sim.source.push(shop({ migration: 'echo fixed', app: 'web:2' }));
    await until(isReady);
  });

  it.each(['kill', 'remove'] as const)('leaves the old server healed after a %s', async (action) => {
    await stalled();
    sim.world[action]('shop-app-1');
    await until(() => isRunning('app'));
    await pass(10_000);
    expect(find('app')?.spec.image).toBe('windlass-test/web:1');
    expect([countStarts('migrate'), isStalled()]).toEqual([1, true]);
  });

  it('has its heals counted and reported like any other, while Ready keeps its failure', async () => {
    await stalled();
    for (let heals = 1; heals <= 5; heals++) {
      sim.world.kill('shop-app-1');
      await until(() => sim.deps.state.stack.healTimes.get('shop')?.length === heals);
      await pass(1_000);
      expect(condition('Drifted')).toBe(heals < 5 ? 'False DriftHealed' : 'True PersistentDrift');
    }
    const reasons = sim.deps.store.events({ stack: 'shop' }).map(({ reason }) => reason);
    expect(reasons.filter((reason) => reason === 'DriftHealed')).toHaveLength(4);
    expect(reasons).toContain('PersistentDrift');
    expect(condition()).toBe('False OneShotFailed');
  });

  it('does not repeat a failed heal without a pause', async () => {
    await stalled();
    sim.world.setBehaviour('shop/app', { kind: 'refuse', message: 'cannot start' });
    sim.world.kill('shop-app-1');
    await until(() => condition('Drifted') === 'True DriftDetected');
    await pass(10_000);
    const heals = sim.deps.store.runs({ stack: 'shop' }).filter(({ operation }) => operation === 'heal');
    expect(sim.deps.state.stack.healTimes.get('shop')).toHaveLength(heals.length);
    expect(heals.length).toBeLessThan(6);
  });

  it('never downgrades a database that was updated before it', async () => {
    await stalled({ db: 'web:2' });
    for (const service of ['db', 'app']) sim.world.kill(`shop-${service}-1`);
    await until(() => isRunning('db') && isRunning('app'));
    expect(['db', 'app'].map((name) => find(name)?.spec.image)).toEqual(['windlass-test/web:2', 'windlass-test/web:1']);
    expect(countStarts('migrate')).toBe(3);
  });

  it('is replaced by the old one when its commit is reverted', async () => {
    await stalled();
    sim.source.push(shop());
    await until(isReady);
    expect(find('migrate')).toMatchObject({ state: 'exited', exitCode: 0 });
  });
});

describe('healStoppedAfter', () => {
  const files = {
    ...shop(),
    'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { healStoppedAfter: 1m }\n',
  };

  it.each(['stop', 'pause'] as const)('delays the heal of a %s, also across a restart', async (action) => {
    await deployed(files);
    sim.world[action]('shop-db-1');
    const stoppedAtMs = sim.clock.nowMs();
    await pass(30_000);
    await stopController();
    await startController();
    await pass(10_000);
    expect([isRunning('db'), condition()]).toEqual([false, 'False DriftDetected']);
    await until(() => isRunning('db') && isReady());
    // A period that began again at the restart would end after 90 s.
    expect(Math.floor((sim.clock.nowMs() - stoppedAtMs) / 30_000)).toBe(2);
  });

  it('does not delay the heal of a crash, even beside a stopped container', async () => {
    await deployed(files);
    sim.world.stop('shop-db-1');
    await pass(2_000);
    sim.world.crash('shop-app-1');
    await until(() => isRunning('app'));
    expect([isRunning('db'), isReady()]).toEqual([false, false]);
  });
});
