// Version 2 of `web` migrates at its start, and is unhealthy until the test ends the migration.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { triggerReconcile } from '../../src/app/system/controller-link.ts';
import { OperationContext } from '../../src/operations/context.ts';
import type { DeployRun } from '../../src/operations/deploy/deploy-run.ts';
import { converge } from '../../src/operations/deploy/steps/converge.ts';
import { applyFlags } from '../../src/operations/deploy/steps/flags.ts';
import { mayStillMigrate } from '../../src/operations/guards/unsettled-states.ts';
import { State } from '../../src/state/state.ts';
import { recordRollback } from '../app/record-rollback.ts';
import { behaviours } from '../sim/docker/behaviour.ts';
import { HookFleet, hooksIn, job, shop } from './hook-fleet.ts';

const fleet = new HookFleet();
/** Without a `test`, the healthcheck is that of the image. */
const CHECK = 'healthcheck: { interval: 5s }';
const DATA = 'volumes: ["data:/data"]';
const START_FIRST = `${CHECK}, environment: [DB_HOST=db.example], deploy: { update_config: { order: start-first } }`;
const proxy = (version: number) =>
  `  proxy: { image: "windlass-test/web:1", labels: [v=${version}], depends_on: { web: { condition: service_healthy } } }\n`;
const declare = (
  version: number,
  { web = `${CHECK}, ${DATA}`, hasProxy = false, hooks = '', more = '', settings = '' } = {},
) =>
  shop({
    version,
    web,
    hooks,
    services: `${hasProxy ? proxy(version) : ''}${more}volumes: { data: {} }\n`,
    settings: `onFailure: rollback\ntimeout: 30s\n${settings}`,
  });
type Options = Parameters<typeof declare>[1];

const findNew = () => fleet.sim.world.containersOf('shop').find(({ spec }) => spec.image.endsWith('web:2'));
const findFailure = () => fleet.sim.deps.store.runs({ stack: 'shop', outcome: 'failed' })[0];
const isReadyAt = (commit: string) => fleet.condition()?.status === 'True' && fleet.condition()?.revision === commit;

async function pushMigration(options?: Options): Promise<string> {
  await fleet.deploy(declare(1, options));
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.unhealthy);
  const commit = fleet.sim.source.push(declare(2, options));
  await fleet.until(() => findNew()?.health === 'unhealthy' || findFailure());
  return commit;
}

async function askForReconcile(fetch = true): Promise<void> {
  const { sim } = fleet;
  // The controller looks for triggers only after another connection has written to the store.
  const store = openStore({ directory: sim.dir });
  const cli = new OperationContext({ ...sim.deps, store, state: new State(store) });
  expect(await sim.run(triggerReconcile(cli, 'shop', fetch, 30_000)).finally(() => store.close())).toBe(true);
}

async function expectHeal(): Promise<void> {
  fleet.sim.world.kill('shop-side-1');
  await fleet.until(() => fleet.container('side')?.state === 'running', 6_000);
}

describe.each<[string, Options]>([
  ['with data', {}],
  ['for which Compose waits', { hasProxy: true }],
  ['that uses a database and starts first', { web: START_FIRST }],
])('a service %s', (_title, options) => {
  it('goes live after its migration', async () => {
    const commit = await pushMigration(options);
    await fleet.pass(12_000);
    expect(fleet.condition('Healthy')).toMatchObject({ status: 'False', reason: 'Unhealthy' });
    expect(fleet.condition()?.reason).toBe('Progressing');
    expect(fleet.sim.deps.state.stack.health.get('shop')?.outage).toBeUndefined();
    await expectHeal();
    fleet.sim.world.setHealth(findNew()!.id, 'healthy');
    await fleet.until(() => isReadyAt(commit));
    expect(findFailure()).toBeUndefined();
  });

  it('keeps an unrelated commit and its hooks waiting', async () => {
    await pushMigration(options);
    const { id } = findNew()!;
    const more = '  added: { image: "windlass-test/web:1" }\n';
    const commit = fleet.sim.source.push(declare(2, { ...options, more, hooks: hooksIn('pre_update') }));
    await fleet.pass(12_000);
    expect(fleet.runs()[0]).toBe('deploy running: ');
    expect(fleet.condition()?.reason).toBe('Progressing');
    await expectHeal();
    expect(fleet.container('added')).toBeUndefined();
    fleet.sim.world.setHealth(id, 'healthy');
    await fleet.until(() => isReadyAt(commit));
    expect(findNew()?.id).toBe(id);
  });

  it('outlives a restart of the controller, and keeps scheduled backups away', async () => {
    const commit = await pushMigration(options);
    const { id } = findNew()!;
    await fleet.abort();
    expect(mayStillMigrate(fleet.sim.deps, 'shop', 30_000)).toBe(true);
    await fleet.start();
    await fleet.pass(4_000);
    fleet.sim.world.setHealth(id, 'healthy');
    await fleet.until(() => isReadyAt(commit));
    expect(findNew()?.id).toBe(id);
  });

  it('is replaced at once by a commit that changes it', async () => {
    await pushMigration(options);
    await fleet.pass(4_000);
    fleet.sim.source.push(declare(1, options));
    await fleet.until(() => !findNew(), 6_000);
  });
});

it('rolls back at the timeout, which a restart of the controller neither ends nor renews', async () => {
  await pushMigration();
  await fleet.pass(10_000);
  await fleet.abort();
  await fleet.start();
  await fleet.pass(10_000);
  expect(findFailure()).toBeUndefined();
  await fleet.until(() => !findNew(), 16_000);
  expect(findFailure()?.message).toContain('`timeout`');
});

it('adds the wait to the deadline of each step of the next deploy', async () => {
  await pushMigration();
  await fleet.abort();
  const { ctx, deps } = fleet.sim;
  const [planned] = await fleet.sim.evaluate();
  const run = { ctx, deps, stacks: new Map([['shop', planned]]) } as unknown as DeployRun;
  const row = { step: converge(run, 1_000), waitsForMigrations: true };
  expect(applyFlags(run, row, false).deadlineMs).toBe(31_000);
});

it('does not wait in a heal of the deployed version', async () => {
  await fleet.deploy(declare(2));
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.unhealthy);
  fleet.sim.world.kill('shop-web-1');
  await fleet.until(findFailure, 10_000);
});

it.each(['depends_on: [db]', 'environment: [STORE=db:5432]', 'environment: ["STORE=postgresql://sql.example/shop"]'])(
  'waits for a service that uses a database through %s',
  async (use) => {
    fleet.sim.world.publish('postgres:17', '1');
    await pushMigration({ web: `${CHECK}, ${use}`, more: '  db: { image: "postgres:17" }\n' });
    await fleet.pass(6_000);
    expect(findFailure()).toBeUndefined();
  },
);

it("starts a hook's job only after the migration of its new dependency", async () => {
  await fleet.deploy(declare(1));
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.unhealthy);
  const more = `  store: { image: "windlass-test/web:2", ${CHECK}, ${DATA} }
  tool: { image: "windlass-test/web:1", depends_on: { store: { condition: service_healthy } } }\n`;
  const files = declare(1, { more, hooks: hooksIn('pre_update') });
  const commit = fleet.sim.source.push({ ...files, 'shop/say.job.yaml': job('true', 'service: tool\n') });
  await fleet.pass(12_000);
  expect(fleet.runs()[0]).toBe('deploy running: ');
  fleet.sim.world.setHealth(findNew()!.id, 'healthy');
  await fleet.until(() => isReadyAt(commit));
  expect(findFailure()).toBeUndefined();
});

it('ends the wait for a rollback by hand', async () => {
  await pushMigration();
  await fleet.pass(4_000);
  await fleet.sim.run(recordRollback(fleet.sim.ctx, 'shop', undefined));
  await askForReconcile();
  await fleet.until(() => !findNew(), 8_000);
});

function useHostFile(): (value: string) => void {
  const overlay = join(fleet.sim.dir, 'overlay');
  mkdirSync(join(overlay, 'shop'), { recursive: true });
  const write = (value: string) => writeFileSync(join(overlay, 'shop/.env'), `TOKEN=${value}\n`);
  write('typo');
  fleet.sim.useOverlay(overlay);
  return write;
}

const TOKEN = 'labels: ["token=$TOKEN"]';

it.each<[string, Options]>([
  ['with data', { web: `${CHECK}, ${DATA}, ${TOKEN}` }],
  ['for which Compose waits', { web: `${CHECK}, ${DATA}, ${TOKEN}`, hasProxy: true }],
  ['that starts first', { web: `${START_FIRST}, ${TOKEN}` }],
])('ends the wait for a service %s when its host file is corrected', async (_title, options) => {
  const write = useHostFile();
  await pushMigration(options);
  const { id } = findNew()!;
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.serve);
  write('corrected');
  await fleet.until(() => fleet.condition()?.status === 'True' && findNew()?.id !== id, 15_000);
  expect(findFailure()).toBeUndefined();
});

it.each([
  ['another service', ''],
  ['a service that waits too', ', depends_on: { web: { condition: service_healthy } }'],
])('goes on waiting when a host file changes only %s', async (_title, fields) => {
  const write = useHostFile();
  const other = `  other: { image: "windlass-test/web:1", ${TOKEN}${fields} }\n`;
  await pushMigration({ more: other });
  // As after its recreation, which Compose does not start before `web` is healthy.
  if (fields) fleet.sim.world.engine.remove(fleet.container('other')!);
  const runs = fleet.runs();
  write('changed');
  await fleet.pass(12_000);
  expect(fleet.runs()).toEqual(runs);
});

it('ends the wait for a host file that the service can write only once someone asks for a reconcile', async () => {
  const write = useHostFile();
  const mount = `volumes: ["data:/data", "${join(fleet.sim.dir, 'overlay/shop')}:/app"]`;
  await pushMigration({ web: `${CHECK}, ${mount}, ${TOKEN}` });
  const { id } = findNew()!;
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.serve);
  write('migrating');
  await fleet.pass(12_000);
  expect(findNew()?.id).toBe(id);
  await askForReconcile();
  await fleet.until(() => fleet.condition()?.status === 'True' && findNew()?.id !== id, 10_000);
});

it('ends the wait for a changed secret only once someone asks for a reconcile', async () => {
  let token = 'mistyped-token';
  Object.assign(fleet.sim.deps, { providers: { file: { read: async () => token } } });
  await pushMigration({ web: `${CHECK}, ${DATA}, ${TOKEN}`, settings: 'vars: { TOKEN: "ref+file://token" }\n' });
  const { id } = findNew()!;
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.serve);
  token = 'corrected-token';
  // As after `suspend`, which only reports a changed state.
  await askForReconcile(false);
  await fleet.pass(10_000);
  expect(findNew()?.id).toBe(id);
  await askForReconcile();
  await fleet.until(() => fleet.condition()?.status === 'True' && findNew()?.id !== id, 10_000);
  expect(findFailure()).toBeUndefined();
});

it.each([
  { hasProxy: false, minutes: { interval: 5 }, isExplained: true },
  { hasProxy: true, minutes: { interval: 5 }, isExplained: true },
  { hasProxy: false, minutes: { interval: 5, start_period: 5 }, isExplained: false },
  { hasProxy: false, minutes: { interval: 0.5 }, isExplained: false },
])('names a long interval and its cure during the wait: %j', async ({ hasProxy, minutes, isExplained }) => {
  const healthcheck = Object.fromEntries(Object.entries(minutes).map(([key, count]) => [key, count * 60e9]));
  vi.spyOn(fleet.sim.deps.engine, 'readSettings').mockResolvedValue({
    container: {},
    image: {},
    others: { healthcheck },
  });
  await fleet.deploy(declare(1, { hasProxy }));
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.slowStart(25_000));
  const commit = fleet.sim.source.push(declare(2, { hasProxy }));
  await fleet.pass(18_000);
  expect(/interval is 5m.*`start_period: 5m`/.test(fleet.condition()?.message ?? '')).toBe(isExplained);
  await fleet.until(() => isReadyAt(commit));
});

it('ends the wait when the container stops', async () => {
  await pushMigration();
  await fleet.pass(4_000);
  fleet.sim.world.kill('shop-web-1');
  await fleet.until(findFailure, 3_000);
});

it('reports the failure of another service only after the migration', async () => {
  await pushMigration({ more: '  other: { image: "windlass-test/web:1", healthcheck: { test: "true" } }\n' });
  fleet.sim.world.setHealth('shop-other-1', 'unhealthy');
  await fleet.pass(12_000);
  expect(findFailure()).toBeUndefined();
  fleet.sim.world.setHealth('shop-web-1', 'healthy');
  await fleet.until(findFailure, 3_000);
});

it.each([CHECK, `${CHECK}, volumes: ["data:/data:ro"]`, `healthcheck: { test: "true" }, ${DATA}`])(
  'fails at once and names start_period with %s',
  async (web) => {
    await pushMigration({ web });
    await fleet.until(findFailure, 5_000);
    expect(findFailure()?.message).toContain('start_period');
  },
);
