// How rollbacks and the holds of restores end, who hears of it, and what is kept of the failure.
import { describe, expect, it } from 'vitest';
import { createPlan } from '../../src/app/deployments/plan.ts';
import { addReviews } from '../../src/app/deployments/plan-review.ts';
import { updateStatus } from '../../src/app/deployments/record-status.ts';
import { getStack } from '../../src/app/stacks/details.ts';
import { resumeStack, suspendStack } from '../../src/app/stacks/holds.ts';
import { Fault } from '../../src/core/fault.ts';
import { MemoryForge } from '../sim/memory-forge.ts';
import { everyNth, sweep } from '../sweep.ts';
import { READY } from './node-fleet.ts';
import { CRASH, env, ReleaseFleet, ROLLED_BACK, STACK, sharedCompose } from './release-fleet.ts';

const plan = async ({ sim }: ReleaseFleet) => addReviews(sim.ctx, await createPlan(sim.ctx, ['shop']));
const resume = ({ sim }: ReleaseFleet) => sim.run(resumeStack(sim.ctx, { stack: 'shop' }));
const readStatus = ({ sim }: ReleaseFleet) => getStack(sim.ctx, { stack: 'shop' });

describe('the hold of a restore', () => {
  it.each(
    sweep(
      [
        ['a service', { 'shop/prod.env': env({ release: 2 }) }],
        ['the service of a hook', { 'shop/compose.yaml': sharedCompose({ migrate: 2 }) }],
      ],
      everyNth(2),
    ),
  )('ends with a change to %s, which is a risk and is announced', async (_, files) => {
    const fleet = await ReleaseFleet.install();
    await fleet.stop();
    await fleet.holdAsRestored();
    expect((await fleet.report(fleet.propose(files)))?.description).toContain('1 risk');
    const id = fleet.push(files);
    fleet.push({ 'shop/staging.env': env({ release: 5 }) });
    const view = await plan(fleet);
    expect(view.reviews).toMatchObject([{ risks: [{ kind: 'hold' }] }]);
    expect(view.held.size).toBe(0);
    expect(fleet.sim.deps.store.holds('shop')).toHaveLength(1);
    await fleet.start();
    await fleet.until({ shop: READY });
    expect(await fleet.waitForMessage('shop: hold ended')).toMatchObject({ reason: 'HoldEnded', commit: { id } });
  });

  it('outlasts an invalid commit and its revert, and the stack is healed meanwhile', async () => {
    const fleet = await ReleaseFleet.install();
    await fleet.holdAsRestored();
    fleet.push({ 'shop/compose.yaml': `${sharedCompose()}  typo: { imag: x }\n` });
    await fleet.until({ shop: 'False InvalidSpec' });
    fleet.sim.world.kill('shop-db-1');
    await fleet.waitFor(() => fleet.sim.world.container('shop-db-1').state === 'running');
    fleet.push({ 'shop/compose.yaml': sharedCompose() });
    await fleet.until({ shop: 'False Held' });
  });
});

describe('a manual rollback', () => {
  it('is announced with who asked, and its end with the commit', async () => {
    const fleet = await ReleaseFleet.install();
    await fleet.release({ release: 2 }, READY);
    await fleet.rollBack();
    expect(await fleet.waitForMessage('shop: rolled back')).toMatchObject({
      level: 'warning',
      message: expect.stringContaining('anna'),
    });
    expect(fleet.sim.deps.store.events({ stack: 'shop' }).filter(({ level }) => level === 'error')).toEqual([]);
    const id = fleet.push({ 'shop/prod.env': env({ release: 2, db: 2 }) });
    expect((await plan(fleet)).reviews).toMatchObject([
      { risks: [{ kind: 'rollback', summary: expect.stringContaining('app') }] },
    ]);
    expect(await fleet.waitForMessage('shop: rollback ended')).toMatchObject({ status: 'resolved', commit: { id } });
  });

  it('with a hold needs neither git nor an open window, and lasts until it is resumed', async () => {
    const fleet = await ReleaseFleet.install();
    const { source, deps } = fleet.sim;
    await fleet.release({ release: 2 }, READY);
    source.reachable = false;
    Object.assign(deps.settings, { windows: [{ deny: '0 0 * * *', durationMs: 86_400_000, timezone: 'UTC' }] });
    await fleet.rollBack(true);
    source.reachable = true;
    Object.assign(deps.settings, { windows: [] });
    const pull = fleet.propose({ 'shop/prod.env': env({ release: 3 }) });
    const commit = await fleet.release({ release: 3 }, ROLLED_BACK);
    expect((await fleet.report(pull, commit))?.state).toBe('pending');
    expect((await readStatus(fleet)).rollback).toMatchObject({ isHeld: true, requestedBy: 'anna' });
    await resume(fleet);
    await fleet.until({ shop: READY });
  });

  it('is not stalled again by a reconcile that began before the resume', async () => {
    const fleet = await ReleaseFleet.install();
    const { sim } = fleet;
    await fleet.release({ release: 2 }, READY);
    await fleet.rollBack(true);
    await fleet.stop();
    const evaluate = async () => (await sim.run(createPlan(sim.ctx, ['shop']))).evaluations[0];
    const report = (evaluated, kind) => {
      updateStatus(sim.ctx, evaluated.name, evaluated, evaluated.snapshot, { kind });
      return sim.deps.store.conditions('shop').find(({ type }) => type === 'Stalled')?.status;
    };
    const rolledBack = await evaluate();
    expect(report(rolledBack, 'in-sync')).toBe('True');
    await resume(fleet);
    expect(report(rolledBack, 'in-sync')).toBe('False');
    expect(report(await evaluate(), 'progressing')).toBe('False');
  });
});

describe('a resume', () => {
  const suspend = ({ sim }: ReleaseFleet, untilMs = 0) =>
    sim.run(suspendStack(sim.ctx, { stack: 'shop', reason: 'looking', untilMs }));

  it.each(sweep(['automatic', 'manual', 'held'], everyNth(3)))(
    'ends a suspension and not the %s rollback beneath it',
    async (kind) => {
      const fleet = await ReleaseFleet.install();
      const { store } = fleet.sim.deps;
      const good = store.applied('shop')?.revision;
      if (kind === 'automatic') await fleet.release({ command: CRASH }, ROLLED_BACK);
      else await fleet.release({ release: 2 }, READY).then(() => fleet.rollBack(kind === 'held'));
      await suspend(fleet);
      await fleet.until({ shop: 'Unknown Suspended' });
      expect(await resume(fleet)).toMatchObject({ lifted: [{ kind: 'suspended' }], remains: 'rollback' });
      await fleet.until({ shop: ROLLED_BACK });
      expect(store.applied('shop')?.revision).toBe(good);
      expect(await resume(fleet)).toEqual({ stack: 'shop', lifted: [], endsRollback: true });
      expect(fleet.sim.deps.state.stack.resumedRollbacks.get('shop')).not.toBeNull();
    },
  );

  it("ends a suspension and not a restore's hold beneath it", async () => {
    const fleet = await ReleaseFleet.install();
    await fleet.holdAsRestored();
    await suspend(fleet);
    expect(await resume(fleet)).toMatchObject({ lifted: [{ kind: 'suspended' }], remains: 'held' });
    expect(await resume(fleet)).toMatchObject({ lifted: [{ because: 'restored' }] });
  });

  it('ends no rollback beneath the suspension of stack.yaml', async () => {
    const fleet = await ReleaseFleet.install();
    await fleet.release({ release: 2 }, READY);
    await fleet.rollBack(true);
    const commit = fleet.push({ 'shop/stack.yaml': `${STACK}envFiles: [prod.env]\nsuspend: { reason: frozen }\n` });
    await fleet.waitFor(() => fleet.sim.deps.store.conditions('shop').some(({ revision }) => revision === commit));
    expect(await resume(fleet)).toMatchObject({ endsRollback: false, remains: 'declared' });
    expect(fleet.sim.deps.state.stack.rollbacks.get('shop')).not.toBeNull();
  });

  it('that was meant for a suspension which has expired keeps the rollback', async () => {
    const fleet = await ReleaseFleet.install();
    const { sim } = fleet;
    await fleet.release({ command: CRASH }, ROLLED_BACK);
    await suspend(fleet, sim.clock.nowMs() + 1_000);
    await fleet.wait(2_000);
    const result = await sim.run(resumeStack(sim.ctx, { stack: 'shop', keepRollback: true }));
    expect(result).toMatchObject({ lifted: [], remains: 'rollback' });
    expect(await resume(fleet)).toMatchObject({ endsRollback: true });
  });
});

describe('an automatic rollback', () => {
  it('fails a bump of another service until the stack is resumed, but not a fix or a revert', async () => {
    const fleet = await ReleaseFleet.install();
    await fleet.release({ command: CRASH }, ROLLED_BACK);
    const propose = (values: Parameters<typeof env>[0]) => fleet.propose({ 'shop/prod.env': env(values) });
    expect((await fleet.report(propose({ release: 2 })))?.state).toBe('success');
    expect((await fleet.report(propose({})))?.state).toBe('success');
    const bump = propose({ command: CRASH, db: 2 });
    expect(await fleet.report(bump)).toMatchObject({
      state: 'failure',
      markdown: expect.stringContaining('windlass resume shop'),
    });

    const { deps } = fleet.sim.ctx;
    Object.assign(deps, { forge: new MemoryForge() });
    deps.state.source.pullRequests.put('acme/fleet:main:1', {
      number: 1,
      headCommit: bump.head,
      headRef: 'bump',
      branchTip: bump.base,
      merge: null,
      hasComment: true,
    });
    await resume(fleet);
    expect((await fleet.report(bump))?.state).toBe('success');
    await fleet.waitFor(() => deps.state.stack.rollbacks.get('shop') && !deps.store.attempt('shop'));
    expect((await fleet.report(bump))?.state).toBe('success');
    expect((await fleet.report(propose({ command: CRASH, db: 3 })))?.state).toBe('failure');
  });

  it('keeps the redacted log, and publishes it nowhere', async () => {
    const fleet = await ReleaseFleet.install();
    const { store, hide } = fleet.sim.deps;
    hide('key');
    const pull = fleet.propose({ 'shop/prod.env': env({ command: CRASH }) });
    const commit = await fleet.release({ command: CRASH }, ROLLED_BACK);
    expect((await readStatus(fleet)).keptLog).toEqual({ service: 'app', lines: ['[redacted] is missing'] });
    const published = [
      await fleet.waitForMessage('shop: rolled back'),
      await fleet.report(pull, commit),
      store.conditions('shop'),
      store.events({ stack: 'shop' }),
    ];
    expect(JSON.stringify(published)).not.toContain('is missing');
    await fleet.release({ release: 2 }, READY);
    expect((await readStatus(fleet)).keptLog).toBeUndefined();
  });

  it.each(['service_started', 'service_healthy'])(
    'keeps the log of the dependency that failed: %s',
    async (condition) => {
      const fleet = await ReleaseFleet.install();
      const crashing = (text: string) => `image: "windlass-test/busybox:1", command: [sh, -c, "echo ${text}; exit 1"]`;
      fleet.push({
        'shop/stack.yaml': `${STACK}onFailure: rollback\n`,
        'shop/compose.yaml': `services:
  app: { ${crashing('no database')}, depends_on: { db: { condition: ${condition} } } }
  db: { ${crashing('bad option')}, healthcheck: { test: [CMD, "true"] } }
  migrate: { image: "windlass-test/busybox:1", profiles: [jobs] }`,
      });
      await fleet.until({ shop: ROLLED_BACK });
      expect((await readStatus(fleet)).keptLog).toEqual({ service: 'db', lines: ['bad option'] });
    },
  );

  it('does not follow a failed pull, which is retried', async () => {
    const fleet = await ReleaseFleet.install();
    const { world, deps } = fleet.sim;
    world.failNext('pull', new Fault('IMAGE_PULL_FAILED', '503'), 2);
    fleet.push({ 'shop/compose.yaml': sharedCompose().replace('web:1', 'missing:1') });
    await fleet.waitFor(() => deps.store.attempt('shop')?.count === 3);
    expect(deps.state.stack.rollbacks.get('shop')).toBeNull();
  });
});
