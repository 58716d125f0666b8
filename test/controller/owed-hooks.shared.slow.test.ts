// Hooks bracket each change of version, whichever commit ends it, and a change to a hook counts as a fix.
import { describe, expect, it } from 'vitest';
import { liftHolds } from '../../src/app/stacks/holds.ts';
import { triggerReconcile } from '../../src/app/system/controller-link.ts';
import { recordManualRollback } from '../../src/operations/deploy/rollback.ts';
import { HookFleet, hooksIn, job, shop } from './hook-fleet.ts';

const fleet = new HookFleet();
const UPDATE = hooksIn('pre_update', 'post_update', 'post_deployed');
const ALL = UPDATE + hooksIn('pre_rollback', 'post_rollback', 'pre_scale', 'post_scale');
const CRASHING = { version: 2, web: 'command: ["false"]' };
const MIGRATE = `  pre_update: [{ job: work }]\n${hooksIn('post_update')}`;

describe('a revert of a failed update', () => {
  it.each([
    ['is a rollback', ALL, 'pre_rollback post_rollback'],
    ['runs the owed phases if the stack has no post_rollback', UPDATE, 'post_update post_deployed'],
  ])('%s, also after a restart', async (_title, hooks, phases) => {
    await fleet.deploy(shop({ hooks }));
    await fleet.fail(shop({ hooks, ...CRASHING }), 'CrashLoop');
    await fleet.stop();
    fleet.sim.crash();
    await fleet.deploy(shop({ hooks }));
    expect(fleet.runs()[0]).toBe(`rollback succeeded: ${phases}`);
    expect(fleet.condition('Drifted')?.reason).toBe('InSync');
  });

  it('ends a failed pre phase, even past a commit that failed earlier still, and undoes no migration', async () => {
    const hooks = MIGRATE + hooksIn('pre_rollback', 'post_rollback');
    await fleet.deploy(shop({ hooks }));
    await fleet.fail(shop({ hooks, version: 2, work: job('false') }), 'HookFailed');
    await fleet.fail(shop({ hooks, version: 404 }), 'ImageMissing');
    fleet.sim.world.kill('shop-side-1');
    await fleet.until(() => fleet.container('side')?.state === 'running');
    await fleet.deploy(shop({ hooks }));
    expect(fleet.runs()[0]).toBe('deploy succeeded: post_update');
  });

  it('is an update if it also changes a replica count', async () => {
    await fleet.deploy(shop({ hooks: ALL }));
    await fleet.fail(shop({ hooks: ALL, ...CRASHING }), 'CrashLoop');
    await fleet.deploy(shop({ hooks: ALL, web: 'scale: 2' }));
    expect(fleet.runs()[0]).toBe('deploy succeeded: pre_update post_update post_deployed');
  });
});

it('runs the post phase that another kind of operation owes', async () => {
  const hooks = `${UPDATE}  pre_scale: [{ job: work }]\n${hooksIn('post_scale')}`;
  await fleet.deploy(shop({ hooks }));
  await fleet.fail(shop({ hooks, web: 'scale: 2', work: job('false') }), 'HookFailed');
  await fleet.deploy(shop({ hooks, version: 2 }));
  expect(fleet.runs()[0]).toBe('deploy succeeded: pre_update post_scale post_update post_deployed');
});

describe('an automatic rollback', () => {
  const base = { hooks: MIGRATE, settings: 'onFailure: rollback\n' };
  const mounting = job('true', 'service: web\nvolumes: ["./sql:/sql"]\n');

  it('ends the pre phase, and lasts until the job is fixed', async () => {
    await fleet.deploy(shop(base));
    await fleet.fail(shop({ ...base, version: 2, work: job('false') }), 'RolledBack');
    expect(fleet.runs()[0]).toBe('rollback succeeded: post_update');
    await fleet.deploy(shop({ ...base, version: 2 }));
    expect(fleet.runs()[0]).toBe('deploy succeeded: pre_update post_update');
    // The broken job alone deploys nothing, so it must not bring the rollback back.
    await fleet.deploy(shop({ ...base, version: 2, work: job('false') }));
    expect(fleet.container('web')?.spec.image).toBe('windlass-test/web:2');
  });

  it('ends with a change to a file that the job mounts, but not to another file', async () => {
    await fleet.deploy({ ...shop({ ...base, work: mounting }), 'shop/sql/1.sql': 'a' });
    await fleet.fail(shop({ ...base, work: mounting, ...CRASHING }), 'RolledBack');
    const runs = fleet.runs().length;
    await fleet.fail({ 'shop/README.md': 'notes' }, 'RolledBack');
    expect(fleet.runs()).toHaveLength(runs);
    fleet.sim.source.push({ 'shop/sql/1.sql': 'b' });
    await fleet.until(() => fleet.runs().length === runs + 2);
    expect(fleet.runs()[1]).toBe('deploy failed: pre_update');
  });
});

it('runs a completed pre phase again once a commit changes it', async () => {
  await fleet.deploy(shop({ hooks: MIGRATE }));
  await fleet.fail(shop({ hooks: MIGRATE, ...CRASHING }), 'CrashLoop');
  await fleet.until(() => fleet.runs()[0] === 'deploy failed: ');
  fleet.sim.source.push({ 'shop/work.job.yaml': job('echo fixed') });
  await fleet.until(() => fleet.runs().filter((run) => run === 'deploy failed: pre_update').length === 2);
});

it('keeps a rollback whose rejected revision had inherited its digest, after a restart', async () => {
  const { sim } = fleet;
  async function restartWithNewCompose() {
    await fleet.stop();
    sim.world.composeVersion = '6.0.0';
    sim.crash();
    const { engine } = sim.deps;
    const { resolve } = engine;
    engine.resolve = async (input) => (await resolve(input)).replaceAll('"image"', '"novel": "default", "image"');
    await fleet.start();
    await fleet.pass(30_000);
  }
  await fleet.deploy(shop());
  await fleet.deploy(shop({ version: 2 }));
  await restartWithNewCompose();
  await sim.run(recordManualRollback(sim.ctx, 'shop', await sim.ctx.reader.read(await sim.source.fetch()), undefined));
  await sim.run(triggerReconcile(sim.ctx, 'shop', false, 10_000));
  await fleet.until(() => fleet.condition('Stalled')?.reason === 'RolledBack');
  await restartWithNewCompose();
  expect(fleet.container('web')?.spec.image).toBe('windlass-test/web:1');
});

it('runs a `once` action again after a rollback, whose stall ends with the resume', async () => {
  const hooks = '  pre_update: [{ job: work, once: revision }]\n';
  const { sim } = fleet;
  await fleet.deploy(shop({ hooks }));
  await fleet.deploy(shop({ hooks, version: 2 }));
  await recordManualRollback(sim.ctx, 'shop', await sim.ctx.reader.read(await sim.source.fetch()), undefined);
  await sim.run(triggerReconcile(sim.ctx, 'shop', false, 10_000));
  await fleet.until(() => fleet.condition('Stalled')?.reason === 'RolledBack');
  liftHolds(sim.ctx, 'shop');
  await sim.run(triggerReconcile(sim.ctx, 'shop', false, 10_000));
  expect(fleet.condition('Stalled')?.status).toBe('False');
  await fleet.until(() => fleet.condition()?.status === 'True');
  expect(sim.deps.store.runs({ stack: 'shop' })[0]?.hooks).toMatchObject([{ actions: [{ result: 'done' }] }]);
});

it('gives up on a failing pre phase, and heals only the services that the commit leaves alone', async () => {
  const countFailures = () => fleet.runs().filter((run) => run === 'deploy failed: pre_update(failed)').length;
  const isStalled = () => fleet.condition('Stalled')?.reason === 'HookFailed';
  await fleet.deploy(shop({ hooks: MIGRATE }));
  fleet.sim.source.push(shop({ hooks: MIGRATE, version: 2, work: job('false'), settings: 'oneShotAttempts: 2\n' }));
  await fleet.until(isStalled);
  fleet.sim.world.kill('shop-side-1');
  fleet.sim.world.kill('shop-web-1');
  await fleet.pass(60_000);
  expect([countFailures(), fleet.container('side')?.state, fleet.container('web')?.state]).toEqual([
    2,
    'running',
    'exited',
  ]);
  expect(fleet.condition('Healthy')?.status).toBe('False');
  await fleet.sim.run(triggerReconcile(fleet.sim.ctx, 'shop', true, 10_000));
  await fleet.until(() => isStalled() && countFailures() === 4);
  await fleet.deploy(shop({ hooks: MIGRATE, version: 2 }));
});

describe('on Swarm', () => {
  const base = { settings: 'runtime: swarm\n', hooks: MIGRATE + hooksIn('post_rollback') };
  const halting = { version: 2, web: 'command: ["false"], deploy: { update_config: { failure_action: rollback } }' };

  it('retries a halted update once its pre hook is fixed, and ends it with a revert', async () => {
    const countPrePhases = () => fleet.runs().filter((run) => run === 'deploy failed: pre_update').length;
    await fleet.deploy(shop(base));
    await fleet.fail(shop({ ...base, ...halting }), 'RolledBack');
    fleet.sim.source.push({ 'shop/work.job.yaml': job('echo fixed') });
    await fleet.until(() => countPrePhases() === 2);
    await fleet.deploy(shop(base));
    expect(fleet.runs()[0]).toBe('rollback succeeded: post_rollback');
  });

  it('ends the wait for a task that no node accepts, and heals another service meanwhile', async () => {
    const { swarm } = fleet.sim.world;
    const findSide = () => swarm.services.find(({ Spec }) => Spec.Name === 'shop_side');
    await fleet.deploy(shop(base));
    fleet.sim.source.push(shop({ ...base, web: 'deploy: { placement: { constraints: [node.hostname == none] } }' }));
    await fleet.pass(8_000);
    await fleet.sim.run(fleet.sim.deps.swarm.removeService(findSide()!.ID, new AbortController().signal));
    await fleet.until(findSide);
    await fleet.deploy(shop({ ...base, version: 2 }));
    expect(fleet.runs().slice(0, 2)).toEqual([
      'deploy succeeded: pre_update post_update',
      'deploy superseded: pre_update',
    ]);
  });
});
