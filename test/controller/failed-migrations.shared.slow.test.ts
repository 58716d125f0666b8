// On its own initiative, the controller neither repeats a failed migration nor rolls back over changed data.
import { describe, expect, it } from 'vitest';
import { triggerReconcile } from '../../src/app/system/controller-link.ts';
import { HookFleet, job, shop } from './hook-fleet.ts';

const fleet = new HookFleet();
const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
const hooks = '  pre_update: [{ job: work }]\n';
const FAILING = { hooks, version: 2, work: job('false') };
const countFailures = () => fleet.runs().filter((run) => run.startsWith('deploy failed')).length;
const isStalled = () => fleet.condition('Stalled')?.status === 'True';
const oneShot = (command: string, more = '') =>
  `  migrate: { image: "windlass-test/busybox:1", command: [sh, -c, "${command}"], x-windlass: { oneShot: true }, ${more} }\n`;

async function stall(files: Record<string, string>): Promise<void> {
  fleet.sim.source.push(files);
  await fleet.until(isStalled, 120_000);
  await fleet.pass(60_000);
}

describe.each(['compose', 'swarm'])('on %s', (runtime) => {
  const settings = `runtime: ${runtime}\n`;
  const once = runtime === 'swarm' ? 'deploy: { mode: replicated-job, restart_policy: { condition: none } }' : '';

  it.each([
    ['a job', { work: job('false') }, 1],
    ['a job that times out', { work: job('sleep 60', 'service: side\ntimeout: 2s\n') }, 1],
    ['an exec', { hooks: '  pre_update: [{ exec: { service: side, command: "false" } }]\n' }, 1],
    ['a one-shot', { services: oneShot('exit 1', once) }, 1],
    ['a job with `oneShotAttempts`', { work: job('false'), settings: `${settings}oneShotAttempts: 3\n` }, 3],
    ['a job that never starts', { work: job('true', 'image: windlass-test/typo:1\n') }, 3],
    ['an HTTP request', { hooks: '  pre_update: [{ http: { url: "http://127.0.0.1:1/" } }]\n' }, 3],
  ])('tries an update with %s that fails', async (_title, change, tries) => {
    await fleet.deploy(shop({ hooks, settings }));
    await stall(shop({ hooks, settings, version: 2, ...change }));
    expect(countFailures()).toBe(tries);
  });

  it('does not repeat a one-shot that fails while the controller is down', async () => {
    await fleet.deploy(shop({ settings }));
    fleet.sim.source.push(shop({ settings, services: oneShot('sleep 20; exit 1', once) }));
    await fleet.pass(10_000);
    await fleet.abort();
    await fleet.pass(30_000);
    await fleet.start();
    // A second run would take twenty seconds.
    await fleet.until(isStalled, 10_000);
    expect(fleet.condition()?.reason).toBe('OneShotFailed');
  });

  it.each([
    ['exit 1', 3],
    ['sleep 75; exit 1', 1],
  ])('tries the migration `%s`, whose database this deploy has started, %i times', async (command, tries) => {
    const services = '  db: { image: "windlass-test/web:1" }\n';
    await fleet.deploy(shop({ settings }));
    await stall(shop({ settings, services: services + oneShot(command, `depends_on: [db], ${once}`) }));
    expect(countFailures()).toBe(tries);
  });
});

it('runs a failed job again only for a person or a commit that changes the stack', async () => {
  await fleet.deploy(shop({ hooks }));
  await stall(shop(FAILING));
  await fleet.stop();
  await fleet.start();
  await stall({ 'README.md': 'typo', 'shop/README.md': 'typo' });
  expect(countFailures()).toBe(1);
  const alerts = fleet.sim.deps.store.events({ stack: 'shop' }).filter(({ level }) => level !== 'info');
  expect(alerts).toMatchObject([{ level: 'error', reason: 'HookFailed' }]);
  await fleet.sim.run(triggerReconcile(fleet.sim.ctx, 'shop', true, 10_000));
  await fleet.pass(60_000);
  expect(countFailures()).toBe(2);
  await fleet.deploy(shop({ ...FAILING, work: job('true') }));
});

it("obeys the fleet's `oneShotAttempts` once a commit sets it", async () => {
  await fleet.deploy(shop({ hooks }));
  await stall(shop(FAILING));
  await stall({ 'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { oneShotAttempts: 2 }\n' });
  expect(countFailures()).toBe(3);
});

it('does not repeat a job that fails while the controller shuts down', async () => {
  const countRuns = () => fleet.runs().filter((run) => run.includes('pre_update')).length;
  await fleet.deploy(shop({ hooks }));
  fleet.sim.source.push(shop({ ...FAILING, work: job('sleep 20; exit 1') }));
  await fleet.pass(10_000);
  await fleet.stop();
  await fleet.start();
  await fleet.until(isStalled);
  expect(countRuns()).toBe(1);
});

it('retries the migration of a first install', async () => {
  await fleet.start();
  await stall(shop({ services: oneShot('exit 1') }));
  expect(countFailures()).toBe(3);
});

it.each([
  [0, 3],
  [120_000, 1],
])('tries a migration %i ms after the start of the stack that it depends on %i times', async (pauseMs, tries) => {
  const settings = 'dependsOn: [store]\n';
  const store = {
    'store/stack.yaml': STACK,
    'store/compose.yaml': 'services: { db: { image: "windlass-test/web:1" } }',
  };
  await fleet.deploy({ ...store, ...shop({ hooks, settings }) });
  await fleet.pass(pauseMs);
  await stall(shop({ ...FAILING, settings }));
  expect(countFailures()).toBe(tries);
});

describe('`onFailure: rollback-if-safe`', () => {
  const CRASH = 'command: ["false"], ';
  const DATA = 'volumes: ["/srv/shop:/data"]';

  it.each([
    ['rollback-if-safe', '', '', true],
    ['rollback-if-safe', '', DATA, false],
    ['rollback-if-safe', DATA, '', false],
    ['rollback-if-safe', '', 'environment: { DB_HOST: elsewhere }', false],
    ['rollback', DATA, DATA, true],
  ])('%s from {%s} to {%s} rolls back: %s', async (value, before, after, rollsBack) => {
    const settings = `onFailure: ${value}\n`;
    await fleet.deploy(shop({ settings, web: before }));
    fleet.sim.source.push(shop({ settings, version: 2, web: CRASH + after }));
    await fleet.until(() => countFailures() > 0);
    await fleet.pass(20_000);
    expect(fleet.condition()?.reason).toBe(rollsBack ? 'RolledBack' : 'CrashLoop');
  });

  it('keeps naming the manual rollback while the stack is stalled', async () => {
    const settings = 'onFailure: rollback-if-safe\n';
    await fleet.deploy(shop({ hooks, settings }));
    await stall(shop({ ...FAILING, settings }));
    await stall({ 'README.md': 'typo' });
    expect(fleet.condition()?.message).toContain('`windlass rollback shop`');
  });
});
