// What an outage's message says, and which stops and exits are no outage.
// `outages.sweep.shared.slow.test.ts` has the table of states.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { migrateRows } from '../../../src/bootstrap/migrate-rows.ts';
import { Fault } from '../../../src/core/fault.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { OutageFleet, type Runtime } from './outage-fleet.ts';

let fleet: OutageFleet;
beforeEach(() => {
  fleet = new OutageFleet();
});
afterEach(() => fleet.dispose());

const stack = 'shop';
const listReasons = () => fleet.sim.deps.store.events({ stack }).map(({ reason }) => reason);
const listProblems = () =>
  fleet.take().flatMap(({ status, reason }) => (status === 'notice' ? [] : `${status} ${reason}`));
const suspend = () => fleet.hold({ kind: 'suspended' }, 'Unknown Suspended');

describe('the message', () => {
  it('has the commit that changed the stack and the redacted output of the health check, which no condition has', async () => {
    await fleet.install();
    const change = fleet.sim.source.head;
    await fleet.change({ 'README.md': 'text' }, 'Succeeded');
    await suspend();
    fleet.sim.hidden.push('hunter22');
    fleet.sim.world.engine.healthCheckOutput = `${'x'.repeat(4_000)}\nlogin hunter22 refused`;
    fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
    await fleet.pass(20_000);
    const [message, ...others] = fleet.take();
    expect([message, others]).toMatchObject([{ status: 'firing', topic: 'health', commit: { id: change } }, []]);
    expect(message?.message).toMatch(/x\nlogin \[redacted\] refused$/);
    const app = new App(fleet.sim.deps);
    const status = await app.stacks.get({ stack });
    expect(status.healthCheck).toContain('login [redacted] refused');
    expect(JSON.stringify([status.conditions, fleet.sim.deps.store.events({})])).not.toContain('refused');
    expect((await app.stacks.overview({ stack })).problem).toMatchObject({ condition: 'Healthy', level: 'error' });
    expect(listReasons().at(-1)).toBe('Unhealthy');
  });

  it('of a deploy that was rolled back has the output of the health check that failed it', async () => {
    await fleet.install();
    fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.unhealthy);
    const id = await fleet.change(fleet.shop({ version: 2, settings: 'onFailure: rollback' }), 'RolledBack');
    await fleet.pass(30_000);
    const message = expect.stringContaining('the check failed');
    expect(fleet.take()).toMatchObject([{ reason: 'RolledBack', commit: { id }, message }]);
  });

  it('of a crash loop has the exit code and the lack of memory, and a fix ends the loop at once', async () => {
    await fleet.install();
    const { world } = fleet.sim;
    for (let crashes = 0; crashes < 3; crashes++) {
      world.engine.emitContainerEvent(world.container('shop-web-1'), 'oom');
      world.crash('shop-web-1', 137);
      await fleet.pass(60_000);
    }
    expect(fleet.take()).toMatchObject([{ reason: 'CrashLoop', message: expect.stringMatching(/137 .out of memory/) }]);
    expect(fleet.readReady()).toMatchObject({ status: 'False', reason: 'CrashLoop' });
    fleet.push(fleet.shop({ version: 2 }));
    await fleet.until(() => fleet.readReady()?.status === 'True', 15_000);
    await fleet.pass(15_000);
    expect(fleet.take()).toMatchObject([{ status: 'resolved' }]);
  });

  it('is one for a service without a restart policy that crashes after each heal', async () => {
    await fleet.install(fleet.shop({ web: '' }));
    fleet.relaunch({ kind: 'exit', code: 1, afterMs: 13_000 });
    await fleet.until(() => listReasons().includes('PersistentDrift'));
    await fleet.pass(5_000);
    expect(fleet.take()).toMatchObject([{ status: 'firing', topic: 'health' }]);
  });

  it('is not sent again for an outage that an earlier release has reported', async () => {
    await fleet.install();
    fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
    await fleet.pass(20_000);
    await fleet.stop();
    const { problems } = fleet.sim.deps.state.notify;
    problems.put('stack/shop', problems.get('services/shop')!);
    problems.delete('services/shop');
    migrateRows(fleet.sim.deps);
    await fleet.restart();
    await fleet.pass(20_000);
    fleet.sim.world.setHealth('shop-web-1', 'healthy');
    await fleet.pass(20_000);
    expect(listProblems()).toEqual(['firing Unhealthy', 'resolved Recovered']);
  });

  it('is sent by a single pass, which fails, for a suspended stack', async () => {
    await fleet.install();
    await suspend();
    await fleet.stop();
    fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
    expect(await fleet.sim.run(fleet.create().runOnce())).toMatchObject([
      { stack, kind: 'failed', reason: 'Unhealthy' },
    ]);
    expect(fleet.take()).toMatchObject([{ status: 'firing', message: expect.stringContaining('the check failed') }]);
  });

  it('is sent for a registry check that fails, and for its end', async () => {
    await fleet.install(fleet.shop({ settings: 'imageUpdates: { schedule: "0 0 29 2 *" }' }));
    const { imageChecks } = fleet.sim.deps.state.stack;
    const check = { checkedAtMs: fleet.sim.clock.nowMs(), updates: {} };
    imageChecks.put(stack, { ...check, failing: ['web:1'], error: 'denied' });
    await fleet.pass(3_000);
    imageChecks.put(stack, { ...check, failing: [] });
    await fleet.pass(3_000);
    expect(listProblems()).toEqual(['firing ImageCheckFailed', 'resolved ImageCheckRecovered']);
  });
});

describe.each<Runtime>(['compose', 'swarm'])('on %s, no outage is', (runtime) => {
  beforeEach(async () => {
    await fleet.dispose();
    fleet = new OutageFleet(runtime);
  });
  const PERIODIC = 'restart: unless-stopped, command: [sleep, "13"]';

  it.each<[string, (app: App) => Promise<unknown>]>([
    [
      '`stack stop` of a suspended stack',
      (app) => suspend().then(() => fleet.sim.run(app.stacks.changeRunState({ stack, action: 'stop' }, QUIET_CALL))),
    ],
    [
      '`stack scale` to zero',
      (app) => suspend().then(() => fleet.sim.run(app.stacks.scale({ stack, replicas: { web: 0 } }, QUIET_CALL))),
    ],
    [
      'a hook that scales a service down',
      async () =>
        fleet.push(fleet.shop({ side: 2, settings: 'hooks: { pre_update: [{ scale: { web: 0 } }, { sleep: 40s }] }' })),
    ],
    ['a periodic job', async () => fleet.push(fleet.shop({ web: PERIODIC }))],
    ['a single crash', async () => fleet.relaunch(null)],
  ])('%s', async (_, act) => {
    await fleet.install();
    await act(new App(fleet.sim.deps));
    await fleet.pass(100_000);
    expect(fleet.take().flatMap(({ status, message }) => (status === 'notice' ? [] : message))).toEqual([]);
  });
});

it('a stop is an outage only after `healStoppedAfter`, even if the stack has become invalid', async () => {
  await fleet.install(fleet.shop({ settings: 'healStoppedAfter: 1m\ndrift: warn' }));
  await fleet.change({ 'stacks/shop/stack.yaml': 'kind: [' }, 'InvalidSpec');
  fleet.sim.world.stop('shop-web-1');
  await fleet.pass(50_000);
  expect(listProblems()).toEqual(['firing InvalidSpec']);
  await fleet.pass(30_000);
  expect(listProblems()).toEqual(['firing Unhealthy']);
});

it('a removed container that a failed pre hook keeps from being healed is down', async () => {
  await fleet.install();
  const job = 'apiVersion: windlass/v1\nkind: Job\nservice: side\nscript: "false"\n';
  const files = fleet.shop({ version: 2, settings: 'hooks: { pre_update: [{ job: fail }] }' });
  await fleet.change({ ...files, 'stacks/shop/fail.job.yaml': job }, 'HookFailed');
  fleet.sim.world.remove('shop-web-1');
  await fleet.pass(20_000);
  expect([fleet.readHealthy()?.status, listProblems()]).toEqual(['False', ['firing HookFailed', 'firing Unhealthy']]);
});

it('a heal under an invalid commit is retried, and never makes the stack look Ready', async () => {
  await fleet.install();
  await fleet.change({ 'stacks/shop/compose.yaml': 'services: [' }, 'InvalidSpec');
  const [{ sinceMs }, earlier] = [fleet.readReady()!, listReasons().length];
  fleet.sim.world.failNext('up', new Fault('ENGINE_REFUSED', 'busy'));
  fleet.sim.world.remove('shop-web-1');
  await fleet.until(() => listReasons().length > earlier);
  await fleet.pass(15_000);
  expect(listReasons().slice(earlier)).toEqual(['DriftHealed']);
  expect([fleet.readReady(), fleet.readHealthy()]).toMatchObject([
    { reason: 'InvalidSpec', sinceMs },
    { status: 'True' },
  ]);
  expect(listProblems()).toEqual(['firing InvalidSpec']);
});
