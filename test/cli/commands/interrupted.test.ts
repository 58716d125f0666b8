// Tests that `plan` reports, and `apply` finishes, the work of a process that was killed during a hook or backup.
import { afterEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import type { Condition } from '../../../src/core/status/condition.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

/** Never settles. Holding it at module level keeps the simulated process's open files from being garbage-collected. */
const forever = new Promise<void>(() => {});
const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

const SCALE_DOWN_AND_SLEEP = '[{ scale: { side: 0 } }, { sleep: 20s }]';
const HOOKS = `  post_backup: ${SCALE_DOWN_AND_SLEEP}\n  pre_rollback: ${SCALE_DOWN_AND_SLEEP}\n  test: [{ sleep: 20s }, { sleep: 1s }]\n`;
const files = (value: string) => ({
  'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    environment: { A: "${value}" }\n  side:\n    image: windlass-test/busybox:1\n`,
  'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nhooks:\n${HOOKS}`,
  'stacks/other/compose.yaml': 'services:\n  web:\n    image: windlass-test/busybox:1\n',
});

/** Deploys the fleet, then runs the command `line` and simulates a kill during its sleep action. */
async function killDuringHook(line: string, before: (sim: SimEnvironment) => Promise<void> = async () => {}) {
  const sim = new SimEnvironment();
  sims.push(sim);
  sim.source.push(files('1'));
  await sim.apply();
  await before(sim);
  let isKilled = false;
  let isAsleep = false;
  const { clock, deps: house } = sim;
  const killableClock: Clock = {
    nowMs: () => clock.nowMs(),
    random: () => clock.random(),
    id: () => clock.id(),
    async sleep(ms, signal) {
      if (ms === 20_000) isAsleep = true;
      await clock.sleep(ms, signal);
      if (isKilled) await new Promise(() => {});
    },
  };
  sim.deps = { ...house, clock: killableClock, settings: { ...house.settings, owner: 'dead' } };
  void windlass(sim, line.split(' '));
  while (!isAsleep) await sim.run(clock.sleep(100));
  isKilled = true;
  sim.crash();
  Object.assign(sim.deps.settings, { hasEnded: (owner: string) => owner === 'dead' });
  return { sim, run: (commandLine: string) => sim.run(windlass(sim, commandLine.split(' '))) };
}
const countSideReplicas = (sim: SimEnvironment) =>
  sim.world
    .containersOf('shop')
    .filter((container) => container.name.startsWith('shop-side') && container.state === 'running').length;
const newestHook = (sim: SimEnvironment) => sim.deps.store.runs({ stack: 'shop', limit: 1 })[0];

describe('a suspended stack with interrupted hooks', () => {
  const setUpInterrupted = async () => {
    const { sim, run } = await killDuringHook('hooks run shop post_backup');
    await run('suspend shop');
    expect(countSideReplicas(sim)).toBe(0);
    return { sim, run };
  };

  it('gets its replica counts restored by `apply`, and stays held', async () => {
    const { sim, run } = await setUpInterrupted();
    const { code, out, err } = await run('apply --yes');
    expect(out).toMatch(/shop: post_backup .*interrupted\n {4}first finish/);
    expect(err).toMatch(/shop: .*post_backup.*succeeded/);
    expect(code).toBe(0);
    expect(countSideReplicas(sim)).toBe(1);
    expect([...sim.deps.store.values('hook-run/').keys()]).toEqual([]);
    expect(newestHook(sim)).toMatchObject({ outcome: 'interrupted', hooks: [{ phase: 'post_backup' }] });
    expect((await run('plan --detailed-exitcode')).out).toContain('Plan: 1 held');
  });

  it('is reported but not changed by `plan`, in text and JSON', async () => {
    const { sim, run } = await setUpInterrupted();
    sim.world.clearCalls();
    const { code, out } = await run('plan --detailed-exitcode');
    expect(out).toContain('Plan: 1 interrupted stack to finish, 1 held');
    expect(code).toBe(2);
    expect(JSON.parse((await run('plan -o json')).out).interrupted).toEqual({ shop: ['post_backup was interrupted'] });
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('is not touched by an apply of another stack, by an unconfirmed apply, or while it is locked', async () => {
    const { sim, run } = await setUpInterrupted();
    await run('apply --yes --stack other');
    expect((await run('apply')).code).toBe(3);
    sim.deps.store.breakLease('stack/shop');
    expect(sim.deps.store.acquire('stack/shop', 'somebody', 600_000, sim.clock.nowMs())).not.toBeNull();
    expect((await run('apply --yes')).code).toBe(0);
    expect(countSideReplicas(sim)).toBe(0);
    expect((await run('plan')).out).not.toContain('interrupted');
  });

  it('does not block other deploys if the engine is unreachable right after its recovery', async () => {
    const { sim, run } = await setUpInterrupted();
    sim.source.push({ 'stacks/other/compose.yaml': 'services:\n  web:\n    image: windlass-test/busybox:2\n' });
    const { engine: runtime, store } = sim.deps;
    const observe = runtime.observe.bind(runtime);
    let hasFailed = false;
    runtime.observe = (options) => {
      const isRecovering = store.values('hook-run/').size > 0;
      if (isRecovering || hasFailed) return observe(options);
      hasFailed = true;
      return Promise.reject(new Fault('ENGINE_UNREACHABLE', 'away'));
    };
    const { code, err } = await run('apply --yes');
    expect([code, err]).toEqual([1, expect.stringMatching(/error\[ENGINE_UNREACHABLE\]: away\n {2}stack {4}shop/)]);
    expect(countSideReplicas(sim)).toBe(1);
    expect(sim.world.container('other-web-1').spec.image).toBe('windlass-test/busybox:2');
  });

  it('gets its replica counts restored after an interrupted rollback', async () => {
    const { sim, run } = await killDuringHook('rollback shop --yes', async (deployed) => {
      deployed.source.push(files('2'));
      await deployed.apply();
    });
    await run('suspend shop');
    await run('apply --yes');
    expect(countSideReplicas(sim)).toBe(1);
  });
});

it('`apply` finishes interrupted hooks of a stack that has no changes', async () => {
  const { sim, run } = await killDuringHook('hooks run shop test');
  const { code, out, err } = await run('apply --yes');
  expect(out).toContain('Plan: 1 interrupted stack to finish');
  expect(err).toMatch(/shop: .*test.*succeeded/);
  expect(code).toBe(0);
  expect(newestHook(sim)).toMatchObject({
    operation: 'test',
    outcome: 'interrupted',
    hooks: [{ outcome: 'succeeded' }],
  });
  expect((await run('apply --yes')).out).toContain('Plan: nothing to do');
});

it('a suspended stack is not Ready while a hook cannot restore its replicas', async () => {
  const sim = new SimEnvironment();
  sims.push(sim);
  const run = (commandLine: string) => sim.run(windlass(sim, commandLine.split(' ')));
  sim.source.push(files('1'));
  await run('apply --yes');
  const conditions = async () => {
    const { conditions: all } = JSON.parse((await run('get shop -o json')).out) as { conditions: Condition[] };
    return all
      .filter(({ type }) => type === 'Ready' || type === 'Stalled')
      .map(({ status, reason }) => [status, reason]);
  };
  const { start, up } = sim.deps.engine;
  const refuse = () => Promise.reject(new Fault('ENGINE_REFUSED', 'no'));
  Object.assign(sim.deps.engine, { start: refuse, up: refuse });
  await run('suspend shop');
  const { code, err } = await run('hooks run shop post_backup');
  expect(err).toContain('error[RESTORE_FAILED]');
  expect(err).toMatch(/cure .*`windlass apply`/);
  expect(code).toBe(1);
  const down = [
    ['False', 'RestoreFailed'],
    ['True', 'RestoreFailed'],
  ];
  expect(await conditions()).toEqual(down);
  expect((await run('apply --yes')).code).toBe(1);
  expect(await conditions()).toEqual(down);
  Object.assign(sim.deps.engine, { start, up });
  expect((await run('apply --yes')).code).toBe(0);
  expect(countSideReplicas(sim)).toBe(1);
  await run('resume shop');
  await run('hooks run shop post_backup');
  expect((await conditions())[1]).toEqual(['False', 'Idle']);
});

it('a stack that a killed backup left quiesced is not Ready until it is restarted', async () => {
  const sim = new SimEnvironment();
  sims.push(sim);
  const disk = new SimArchives(sim);
  disk.volumes.set('shop_data', { 'rows.txt': 'all of them' });
  const run = (commandLine: string) => sim.run(windlass(sim, commandLine.split(' ')));
  sim.source.push({
    'stacks/shop/compose.yaml':
      'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
  });
  await run('apply --yes');
  let isReading = false;
  disk.during = () => {
    isReading = true;
    return forever;
  };
  Object.assign(sim.deps.settings, { owner: 'dead' });
  void windlass(sim, ['backup', 'shop']);
  while (!isReading) await sim.run(sim.clock.sleep(100));
  const ready = async () => {
    const { conditions } = JSON.parse((await run('get shop -o json')).out) as { conditions: Condition[] };
    const { status, reason, message } = conditions.find(({ type }) => type === 'Ready')!;
    return { status, reason, message };
  };
  // While the backup is still running, the stopped service is no failure.
  expect(await ready()).toMatchObject({ status: 'Unknown', reason: 'BackingUp' });
  sim.crash();
  disk.open();
  disk.during = () => {};
  Object.assign(sim.deps.settings, { owner: 'next', hasEnded: (owner: string) => owner === 'dead' });
  expect(sim.world.container('shop-web-1').state).toBe('exited');
  expect(await ready()).toEqual({
    status: 'False',
    reason: 'RestoreFailed',
    message: expect.stringContaining('a backup was interrupted'),
  });
  expect((await run('apply --yes')).code).toBe(0);
  expect(sim.world.container('shop-web-1').state).toBe('running');
  expect((await ready()).status).toBe('True');
});
