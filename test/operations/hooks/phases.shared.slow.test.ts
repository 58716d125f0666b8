// Tests which hook phases each operation runs, what a failure stops, and how a restart recovers from a crash.

import { afterEach, describe, expect, it } from 'vitest';
import { jobLabels } from '../../../src/adapters/docker/jobs/container-spec.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Semaphore } from '../../../src/core/async/concurrency.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { RunRecord } from '../../../src/core/status/event.ts';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { resumeInterruptedHooks } from '../../../src/operations/hooks/resume-interrupted.ts';
import { runHookManually } from '../../../src/operations/lifecycle/run-hook.ts';
import { scaleStack } from '../../../src/operations/lifecycle/scale.ts';
import { runLifecycleAction } from '../../../src/operations/lifecycle/start-stop.ts';
import { listOrphanedVolumes, uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { collectStackFacts } from '../../../src/operations/reconcile/stack-facts.ts';
import { isLocked } from '../../../src/state/leases.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { applySuccessfully, compose, counts, files, job, open, sims, stack } from './phases-fixture.ts';

const ALL = ['install', 'update', 'scale', 'uninstall', 'rollback'].flatMap((operation) => [
  `pre_${operation}`,
  `post_${operation}`,
]);
const ALL_PHASE_HOOKS = [...ALL, 'post_deployed', 'test'].map((phase) => `  ${phase}: [{ job: say }]\n`).join('');

const latestRun = (sim: SimEnvironment): RunRecord => sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]!;
const phases = (sim: SimEnvironment): string =>
  (latestRun(sim).hooks ?? [])
    .map((hook) => `${hook.phase}${hook.outcome === 'succeeded' ? '' : ` ${hook.outcome}`}`)
    .join(' ');

describe('the phases of an operation', () => {
  it('install, update, scale, no-op, drift, rollback and uninstall each run their own phases', async () => {
    const sim = open();
    sim.source.push(files(ALL_PHASE_HOOKS));
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('pre_install post_install post_deployed');

    expect(await sim.apply()).toBeNull();
    const first = await sim.source.fetch();

    sim.source.push(files(ALL_PHASE_HOOKS, 'echo hi', 'windlass-test/web:1'));
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('pre_update post_update post_deployed');

    sim.source.push({ 'stacks/shop/compose.yaml': compose('windlass-test/web:1').replace('scale: 2', 'scale: 3') });
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('pre_scale post_scale');
    expect(counts(sim)).toEqual({ web: 3, side: 1 });

    sim.world.stop('shop-side-1');
    await applySuccessfully(sim);
    expect(latestRun(sim).operation).toBe('heal');
    expect(phases(sim)).toBe('');

    const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
    await recordManualRollback(sim.ctx, 'shop', snapshot, first);
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('pre_rollback post_rollback');
    expect(latestRun(sim).operation).toBe('rollback');
    expect(counts(sim)).toEqual({ web: 2, side: 1 });
    expect(await sim.apply()).toBeNull();

    const record = await sim.run(
      uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', new AbortController().signal),
    );
    expect(record.hooks?.map((hook) => hook.phase)).toEqual(['pre_uninstall', 'post_uninstall']);
  });

  it('run their jobs again when the same version is deployed after a rollback', async () => {
    const sim = open();
    const hooks = '  pre_update: [{ job: say }]\n';
    const first = sim.source.push(files(hooks));
    await applySuccessfully(sim);
    sim.source.push(files(hooks, 'echo first', 'windlass-test/web:1'));
    await applySuccessfully(sim);
    await recordManualRollback(sim.ctx, 'shop', await sim.ctx.reader.read(await sim.source.fetch()), first);
    await applySuccessfully(sim);
    sim.deps.state.stack.rollbacks.delete('shop');
    sim.source.push(files(hooks, 'echo second', 'windlass-test/web:1'));
    await applySuccessfully(sim);
    expect(latestRun(sim).hooks).toMatchObject([{ phase: 'pre_update', actions: [{ tail: ['second'] }] }]);
  });

  it('changing only the hooks deploys nothing, and an uninstall runs the new hooks', async () => {
    const sim = open();
    sim.source.push(files('  post_install: [{ job: say }]\n'));
    await applySuccessfully(sim);
    sim.world.clearCalls();
    sim.source.push({ 'stacks/shop/stack.yaml': stack('  pre_uninstall: [{ job: say }]\n') });
    await applySuccessfully(sim);
    expect(sim.world.mutatingCalls()).toEqual([]);
    expect(phases(sim)).toBe('');
    expect(await sim.apply()).toBeNull();
    const record = await sim.run(
      uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', new AbortController().signal),
    );
    expect(record.hooks?.map((hook) => hook.phase)).toEqual(['pre_uninstall']);
  });

  it('a failing pre phase stops the deploy before a container is touched, and is tried again', async () => {
    const sim = open();
    sim.source.push(files('  pre_update: [{ job: say }]\n'));
    await applySuccessfully(sim);
    const before = sim.world.containersOf('shop').map((container) => container.id);
    sim.source.push(files('  pre_update: [{ job: say }]\n', 'echo no; exit 3', 'windlass-test/web:1'));
    const outcome = await sim.apply();
    expect(outcome?.failures.get('shop')?.code).toBe('HOOK_FAILED');
    expect(phases(sim)).toBe('pre_update failed');
    expect(latestRun(sim).hooks?.[0]?.actions[0]).toMatchObject({ name: 'job say', result: 'failed', tail: ['no'] });
    expect(
      sim.world
        .containersOf('shop')
        .filter((container) => !(jobLabels.owner in container.spec.labels))
        .map((container) => container.id),
    ).toEqual(before);
    sim.source.push(files('  pre_update: [{ job: say }]\n', 'echo yes', 'windlass-test/web:1'));
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('pre_update');
  });

  it('a failing post phase fails the deploy, and the retry runs only the unfinished phases', async () => {
    const sim = open();
    const hooks = '  pre_install: [{ job: say }]\n  post_install: [{ exec: { service: web, command: ["false"] } }]\n';
    sim.source.push(files(hooks));
    const outcome = await sim.apply();
    expect(outcome?.failures.get('shop')?.code).toBe('HOOK_FAILED');
    expect(phases(sim)).toBe('pre_install post_install failed');
    expect(sim.deps.store.applied('shop')).toBeNull();
    sim.source.push({ 'stacks/shop/stack.yaml': stack(hooks.replace('"false"', '"true"')) });
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('post_install');
  });

  it('a manual scale during a pre phase is reported, and the deploy sets the declared count', async () => {
    const sim = open();
    const hooks = '  pre_update: [{ scale: { web: 0 } }, { job: say }, { scale: { web: "ref+hook://previous" } }]\n';
    sim.source.push(files(hooks));
    await applySuccessfully(sim);
    sim.source.push({
      ...files(hooks, 'sleep 20'),
      'stacks/shop/compose.yaml': compose().replace('  side:', '  side:\n    environment: { NEW: "1" }'),
    });
    const outcome = sim.apply();
    const job = () =>
      sim.world
        .containersOf('shop')
        .some((container) => /pre_update-say/.test(container.name) && container.state === 'running');
    while (!job()) await sim.clock.sleep(100);
    sim.world.start('shop-web-2');
    expect([...(await outcome)!.failures.values()].map(String)).toEqual([]);
    expect(counts(sim)).toEqual({ web: 2, side: 1 });
    expect(sim.deps.store.events({ stack: 'shop', limit: 50 }).map((event) => event.reason)).toContain('CountChanged');
  });

  it('the commit that fixes a failed install still runs the install hooks', async () => {
    const sim = open();
    sim.source.push(files(ALL_PHASE_HOOKS));
    sim.world.setBehaviour('shop/side', behaviours.crashLoop);
    expect([...(await sim.apply())!.failures.keys()]).toEqual(['shop']);
    expect(phases(sim)).toBe('pre_install');
    sim.world.setBehaviour('shop/side', behaviours.serve);
    sim.source.push(files(ALL_PHASE_HOOKS, 'echo hi', 'windlass-test/web:1'));
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('pre_install post_install post_deployed');
    sim.source.push(files(ALL_PHASE_HOOKS));
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('pre_update post_update post_deployed');
  });

  it('a newer revision stops a pre phase after its current action and restores replica counts', async () => {
    const sim = open();
    sim.source.push(files('  pre_update: [{ scale: { web: 0 } }, { job: say }, { job: say }]\n'));
    await applySuccessfully(sim);
    sim.source.push(
      files('  pre_update: [{ scale: { web: 0 } }, { job: say }, { job: say }]\n', 'sleep 20', 'windlass-test/web:1'),
    );
    const superseded = new AbortController();
    const outcome = sim.apply({
      controller: {
        worker: new Semaphore(1),
        superseded: new Map([['shop', superseded.signal]]),
        collectFacts: (planned) => collectStackFacts(sim.deps, planned, null),
        getNewest: () => null,
      },
    });
    const job = () =>
      sim.world
        .containersOf('shop')
        .some((container) => /pre_update-say/.test(container.name) && container.state === 'running');
    while (!job()) await sim.clock.sleep(100);
    expect(counts(sim)).toEqual({ side: 1 });
    superseded.abort();
    expect((await outcome)?.failures.get('shop')?.data).toMatchObject({ outcome: 'superseded' });
    expect(latestRun(sim)).toMatchObject({ outcome: 'superseded' });
    expect(latestRun(sim).hooks?.[0]?.actions.map((action) => action.result)).toEqual(['done', 'done']);
    expect(counts(sim)).toEqual({ web: 2, side: 1 });
  });

  it('a suspend stops a pre phase after its current action but lets a post phase finish', async () => {
    const hooks = (phase: string) => `  ${phase}: [{ scale: { web: 0 } }, { job: say }, { job: say }]\n`;
    const suspendIn = async (phase: string): Promise<SimEnvironment> => {
      const sim = open();
      sim.source.push(files(hooks(phase)));
      await applySuccessfully(sim);
      const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
      await sim.run(controller.start());
      const job = () =>
        sim.world
          .containersOf('shop')
          .some((container) => container.name.includes(`${phase}-say`) && container.state === 'running');
      sim.source.push(files(hooks(phase), 'sleep 20', 'windlass-test/web:1'));
      for (let tries = 0; tries < 600 && !job(); tries++) await sim.run(sim.clock.sleep(100));
      sim.deps.store.putHold('shop', {
        kind: 'suspended',
        reason: 'moving house',
        sinceMs: sim.clock.nowMs(),
        untilMs: 0,
        service: '',
      });
      for (let tries = 0; tries < 600 && latestRun(sim).outcome === 'running'; tries++)
        await sim.run(sim.clock.sleep(100));
      await sim.run(sim.clock.sleep(5_000));
      await sim.run(controller.stop());
      return sim;
    };
    const pre = await suspendIn('pre_update');
    expect(latestRun(pre)).toMatchObject({
      outcome: 'superseded',
      message: 'the stack was suspended',
      hooks: [{ outcome: 'superseded', message: 'the stack was suspended' }],
    });
    expect(latestRun(pre).hooks?.[0]?.actions.map((action) => action.result)).toEqual(['done', 'done']);
    expect(counts(pre)).toEqual({ web: 2, side: 1 });
    const ready = pre.deps.store.conditions('shop').find((condition) => condition.type === 'Ready');
    expect(ready).toMatchObject({ reason: 'Suspended' });
    pre.deps.store.deleteHold('shop', 'suspended', '');
    await applySuccessfully(pre);

    const post = await suspendIn('post_update');
    expect(latestRun(post)).toMatchObject({ outcome: 'succeeded' });
    expect(latestRun(post).hooks?.[0]?.actions.map((action) => action.result)).toEqual(['done', 'done', 'done']);
  });

  it('a manual scale during a phase is reported in an event and in the run', async () => {
    const sim = open();
    sim.source.push(files('  test: [{ scale: { web: 0 } }, { job: say }]\n', 'sleep 20'));
    await applySuccessfully(sim);
    const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
    const run = runHookManually(sim.ctx, snapshot, 'shop', 'test', { signal: new AbortController().signal });
    const job = () =>
      sim.world
        .containersOf('shop')
        .some((container) => /test-say/.test(container.name) && container.state === 'running');
    while (!job()) await sim.clock.advance(100);
    const web = sim.world.containersOf('shop').find((container) => container.name === 'shop-web-1');
    await sim.run(sim.deps.engine.start(web!.id, new AbortController().signal));
    await sim.run(run);
    expect(counts(sim)).toEqual({ web: 1, side: 1 });
    const changed = latestRun(sim).hooks?.[0]?.changed;
    expect(changed).toEqual([expect.stringMatching(/^web has 1 .* 0: left unchanged$/)]);
    expect(sim.deps.store.events({ stack: 'shop', limit: 5 })).toContainEqual(
      expect.objectContaining({ reason: 'CountChanged', level: 'warning', message: `test: ${changed?.[0]}` }),
    );
  });

  it('a manual scale is recorded with its hooks and counts replicas after pre_scale', async () => {
    const sim = open();
    sim.source.push(files('  pre_scale: [{ job: say }]\n  post_scale: [{ job: say }]\n', 'sleep 20'));
    await applySuccessfully(sim);
    sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
    const [evaluated] = await sim.evaluate();
    if (evaluated?.kind !== 'evaluated') throw new Error('not evaluated');
    const { signal } = new AbortController();
    const scaling = scaleStack(sim.ctx, evaluated, new Map([['web', 3]]), signal);
    while (
      !sim.world
        .containersOf('shop')
        .some((container) => /pre_scale-say/.test(container.name) && container.state === 'running')
    )
      await sim.clock.advance(100);
    expect(latestRun(sim)).toMatchObject({ operation: 'scale', outcome: 'running' });
    const second = sim.world.containersOf('shop').find((container) => container.name === 'shop-web-2')!;
    await sim.run(sim.deps.engine.remove(second.id, signal));
    expect(await sim.run(scaling)).toEqual([{ service: 'web', before: 1, after: 3 }]);
    expect(latestRun(sim)).toMatchObject({ operation: 'scale', outcome: 'succeeded', changes: ['web: 1 → 3'] });
    expect(phases(sim)).toBe('pre_scale post_scale');
    expect(counts(sim)).toEqual({ web: 3, side: 1 });
  });

  it('a completed manual scale is recorded as succeeded even if its event cannot be stored', async () => {
    const sim = open();
    sim.source.push(files('  post_uninstall: [{ job: say }]\n'));
    await applySuccessfully(sim);
    sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
    const [evaluated] = await sim.evaluate();
    if (evaluated?.kind !== 'evaluated') throw new Error('not evaluated');
    sim.deps.store.appendEvent = () => {
      // Without the lease, another process would treat the run as interrupted.
      if (!isLocked(sim.deps, 'shop')) throw new Error('the lease is gone');
      throw new Error('the disk is full');
    };
    const scaling = scaleStack(sim.ctx, evaluated, new Map([['web', 3]]), new AbortController().signal);
    await expect(sim.run(scaling)).rejects.toThrow('the disk is full');
    expect(latestRun(sim)).toMatchObject({ operation: 'scale', outcome: 'succeeded', changes: ['web: 2 → 3'] });
  });

  it('a volume that a pre_uninstall job created is reported as orphaned', async () => {
    const sim = open();
    sim.source.push({
      'stacks/shop/compose.yaml': `${compose()}  idle: { image: windlass-test/busybox:1, scale: 0, volumes: ["dump:/d"] }\nvolumes: { dump: {} }\n`,
      'stacks/shop/stack.yaml': stack('  pre_uninstall: [{ job: say }]\n'),
      'stacks/shop/say.job.yaml': `${job('echo hi')}volumes: ["dump:/dump"]\n`,
    });
    await applySuccessfully(sim);
    expect((await sim.ctx.observer.observe('all')).observed.volumes).toEqual([]);
    await sim.run(uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', new AbortController().signal));
    expect(listOrphanedVolumes(sim.deps).map((orphan) => orphan.volume)).toContain('shop_dump');
  });

  it('the step summary lists only the actions that ran', async () => {
    const sim = open();
    sim.source.push(files('  pre_install: [{ job: say }, { halt: enough }, { job: say, name: never }]\n'));
    const notes: (string | undefined)[] = [];
    await sim.apply({
      progress: {
        onStepEnd: (_phase, _target, step, _slot, _outcome, { note }) =>
          void (step === 'pre-hooks' && notes.push(note)),
      },
    });
    expect(notes).toEqual(['pre_install halted (halt: enough: enough), 2 of 3 actions ran: job say, halt: enough']);
  });

  it('a stack removed from git during a pre phase is uninstalled only after the phase has stopped', async () => {
    const sim = open();
    const hooks = '  pre_update: [{ scale: { web: 0 } }, { job: say }, { job: say }]\n';
    sim.source.push({ ...files(hooks), 'stacks/a/compose.yaml': compose(), 'stacks/b/compose.yaml': compose() });
    await applySuccessfully(sim);
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    sim.source.push(files(hooks, 'sleep 20', 'windlass-test/web:1'));
    const job = () =>
      sim.world
        .containersOf('shop')
        .some((container) => /pre_update-say/.test(container.name) && container.state === 'running');
    const until = async (holds: () => boolean): Promise<void> => {
      for (let tries = 0; tries < 600 && !holds(); tries++) await sim.run(sim.clock.sleep(100));
      expect(holds()).toBe(true);
    };
    await until(job);
    sim.world.clearCalls();
    sim.source.push({ 'stacks/shop': null });
    await until(() => !sim.deps.store.applied('shop'));
    expect(sim.world.containersOf('shop')).toEqual([]);
    const [removal, ended] = sim.deps.store.runs({ stack: 'shop', limit: 2 });
    expect([removal, ended]).toMatchObject([
      { operation: 'uninstall', outcome: 'succeeded' },
      { operation: 'deploy', outcome: 'superseded' },
    ]);
    expect(ended!.hooks?.[0]?.actions.map((action) => action.result)).toEqual(['done', 'done']);
    expect(removal!.startedAtMs).toBeGreaterThanOrEqual(ended!.endedAtMs);
    await sim.run(controller.stop());
  });

  it('a running deploy locks out other operations in the same process', async () => {
    const sim = open();
    sim.source.push(files('  pre_update: [{ job: say }]\n'));
    await applySuccessfully(sim);
    sim.source.push(files('  pre_update: [{ job: say }]\n', 'sleep 20', 'windlass-test/web:1'));
    const outcome = sim.apply();
    while (!sim.world.containersOf('shop').some((container) => /pre_update-say/.test(container.name)))
      await sim.clock.sleep(100);
    const { signal } = new AbortController();
    const locked = { code: 'LOCK_HELD' };
    await expect(uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', signal)).rejects.toMatchObject(locked);
    await expect(runLifecycleAction(sim.ctx, 'shop', 'stop', signal)).rejects.toMatchObject(locked);
    expect(sim.deps.store.holds('shop')).toEqual([]);
    expect([...(await outcome)!.failures.values()]).toEqual([]);
  });

  it('running a phase manually does not change the deploy state', async () => {
    const sim = open();
    sim.source.push(files('  test: [{ job: say }]\n'));
    await applySuccessfully(sim);
    const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
    const signal = new AbortController().signal;
    const record = await sim.run(runHookManually(sim.ctx, snapshot, 'shop', 'test', { signal }));
    expect(record?.actions[0]?.tail).toEqual(['hi']);
    expect(latestRun(sim)).toMatchObject({ operation: 'test', outcome: 'succeeded' });
    expect(await sim.run(runHookManually(sim.ctx, snapshot, 'shop', 'post_update', { signal }))).toBeNull();
    expect(await sim.apply()).toBeNull();
  });
});

it('rejects a manual hook run while a restore of the stack is unfinished', async () => {
  const sim = open();
  sim.source.push(files('  test: [{ job: say }]\n'));
  await applySuccessfully(sim);
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  sim.deps.store.putValue('restore/r1', { id: 'r1', endedAtMs: 0, plan: { target: 'shop' } });
  const signal = new AbortController().signal;
  await expect(sim.run(runHookManually(sim.ctx, snapshot, 'shop', 'test', { signal }))).rejects.toMatchObject({
    code: 'LOCK_HELD',
    message: expect.stringMatching(/shop.*restore r1/),
  });
  expect(latestRun(sim).operation).toBe('deploy');
});

describe('a controller crash during a deploy with hooks', () => {
  it.each([
    ['post_update', 'while an older one is deployed'],
    ['post_install', 'while nothing was deployed before'],
  ])('in %s, with its commit lost %s: restores replica counts and fails with the reason', async (phase) => {
    const hooks = `  ${phase}: [{ scale: { web: 0 } }, { job: say }]\n`;
    const sim = open();
    if (phase === 'post_update') {
      sim.source.push(files(hooks));
      await applySuccessfully(sim);
    }
    const commit = sim.source.push(files(hooks, 'sleep 20', 'windlass-test/web:1'));
    sim.apply().catch(() => {});
    const job = () =>
      sim.world
        .containersOf('shop')
        .some((container) => container.name.includes(`${phase}-say`) && container.state === 'running');
    while (!job()) await sim.clock.sleep(100);
    expect(counts(sim)).toEqual({ side: 1 });
    sim.crash();
    sim.source.push(files(hooks, 'echo hi', 'windlass-test/web:1'), []);
    sim.source.lose(commit);
    const { signal } = new AbortController();
    const [result] = await sim.run(resumeInterruptedHooks(sim.ctx, 'shop', { signal }));
    expect(result?.state.ended).toMatchObject({
      outcome: 'failed',
      message: expect.stringContaining('cannot continue'),
    });
    expect(counts(sim)).toEqual({ web: 2, side: 1 });
    expect(job()).toBe(false);
    expect([...sim.deps.store.values('hook-run/').keys()]).toEqual([]);
    expect(sim.deps.store.events({ stack: 'shop', limit: 50 })).toContainEqual(
      expect.objectContaining({
        reason: 'HookResumed',
        level: 'warning',
        message: expect.stringMatching(new RegExp(`^${phase}: .*failed: .*${commit}`)),
      }),
    );
    await applySuccessfully(sim);
    expect(phases(sim)).toContain(phase);
  });

  it('the next operation on the stack marks the killed run as interrupted', async () => {
    const sim = open();
    sim.source.push(files('  post_install: [{ job: say }]\n', 'sleep 20'));
    sim.apply().catch(() => {});
    while (!sim.world.containersOf('shop').some((container) => /post_install-say/.test(container.name)))
      await sim.clock.sleep(100);
    const [killed] = sim.deps.store.runs({ stack: 'shop' });
    sim.crash();
    sim.deps.store.putRun({ ...killed!, id: 'r', operation: 'restore', trigger: 'request r' });
    await sim.apply();
    const findOutcome = (id: string) => sim.deps.store.runs({ stack: 'shop' }).find((run) => run.id === id)?.outcome;
    expect(findOutcome(killed!.id)).toBe('interrupted');
    // A request is recorded before it takes the lease, so its process may still be running.
    expect(findOutcome('r')).toBe('running');
  });

  it('an outcome that a full disk prevented from being stored is written once there is space', async () => {
    const sim = open();
    sim.source.push(files('  post_install: [{ job: say }]\n', 'exit 3'));
    const { store } = sim.deps;
    const putRun = store.putRun.bind(store);
    let isFull = true;
    store.putRun = (run) => {
      if (isFull && run.endedAtMs !== 0) throw new Fault('FILES_FAILED', 'the disk is full');
      putRun(run);
    };
    const putAttempt = store.putAttempt.bind(store);
    store.putAttempt = (attempt) => {
      if (isFull && attempt.lastFault) throw new Fault('FILES_FAILED', 'the disk is full');
      putAttempt(attempt);
    };
    await sim.apply();
    const { id, outcome } = latestRun(sim);
    expect(outcome).toBe('running');
    isFull = false;
    await sim.apply();
    expect(store.runs({ stack: 'shop' }).find((run) => run.id === id)).toMatchObject({
      outcome: 'failed',
      message: 'post_install of shop failed: job say: exit code 3',
    });
  });

  it('the run of a live process stays `running` when a controller starts', async () => {
    const sim = open();
    sim.source.push(files('  post_install: [{ job: say }]\n', 'sleep 20'));
    const outcome = sim.apply();
    while (!sim.world.containersOf('shop').some((container) => /post_install-say/.test(container.name)))
      await sim.clock.sleep(100);
    const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    await controller.start();
    expect(latestRun(sim).outcome).toBe('running');
    await sim.run(controller.stop());
    await outcome;
    expect(latestRun(sim).outcome).toBe('succeeded');
  });

  describe('when a controller starts', () => {
    const hooks =
      '  pre_update: [{ scale: { web: 0 } }, { job: say, retries: 1 }, { scale: { web: "ref+hook://previous" } }]\n';
    const open: { sim: SimEnvironment; controller: Controller }[] = [];
    afterEach(async () => {
      for (const { sim, controller } of open.splice(0)) {
        await sim.run(controller.stop());
        sim.dispose();
      }
    });

    /** Crashes during the job of a pre phase, while the service is scaled down. */
    async function killed(script: string): Promise<SimEnvironment> {
      const sim = new SimEnvironment(1);
      sim.source.push({ ...files(hooks), 'stacks/other/compose.yaml': compose() });
      await applySuccessfully(sim);
      sim.source.push(files(hooks, script, 'windlass-test/web:1'));
      sim.apply().catch(() => {});
      while (counts(sim)['web'] !== undefined) await sim.clock.sleep(100);
      await sim.clock.advance(500);
      sim.crash();
      return sim;
    }
    const start = async (sim: SimEnvironment): Promise<void> => {
      const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
      open.push({ sim, controller });
      await sim.run(controller.start());
    };
    const until = async (sim: SimEnvironment, holds: () => boolean): Promise<void> => {
      for (let tries = 0; tries < 900 && !holds(); tries++) await sim.run(sim.clock.sleep(500));
      expect(holds()).toBe(true);
    };
    const running = (sim: SimEnvironment): string[] =>
      sim.world
        .containersOf('shop')
        .filter((container) => /^shop-web-\d+$/.test(container.name))
        .map((container) => container.spec.image);
    const ended = (sim: SimEnvironment): string[] =>
      sim.deps.store
        .runs({ stack: 'shop', limit: 10 })
        .flatMap((run) => run.hooks ?? [])
        .map((hook) => `${hook.phase} ${hook.outcome}${hook.message === '' ? '' : `: ${hook.message}`}`);

    it('a newer revision supersedes the interrupted pre phase and runs its own', async () => {
      const sim = await killed('sleep 200');
      sim.source.push(files(hooks, 'echo newer', 'windlass-test/web:2'));
      await start(sim);
      await until(sim, () => sim.deps.store.attempt('shop') === null);
      expect(ended(sim).sort()).toEqual(['pre_update succeeded', 'pre_update superseded: a newer revision arrived']);
      expect(running(sim)).toEqual(['windlass-test/web:2', 'windlass-test/web:2']);
      expect(counts(sim)).toEqual({ web: 2, side: 1 });
    });

    it('the pre phase continues if the newer revision is invalid', async () => {
      const sim = await killed('sleep 20');
      sim.source.push({ 'stacks/shop/stack.yaml': 'nonsense: [' });
      await start(sim);
      await until(sim, () => ended(sim).length > 0);
      expect(ended(sim)).toEqual(['pre_update succeeded']);
    });

    describe('a rollback', () => {
      const back = `${hooks}${hooks.replace('pre_update', 'pre_rollback')}`;
      const fetchSnapshot = (sim: SimEnvironment) => sim.source.fetch().then((commit) => sim.ctx.reader.read(commit));

      /** Deploys two revisions and requests a rollback to the first. */
      async function requestRollback(script = 'sleep 20'): Promise<SimEnvironment> {
        const sim = new SimEnvironment(1);
        const first = sim.source.push({ ...files(back, script), 'stacks/other/compose.yaml': compose() });
        await applySuccessfully(sim);
        sim.source.push(files(back, 'echo hi', 'windlass-test/web:1'));
        await applySuccessfully(sim);
        await recordManualRollback(sim.ctx, 'shop', await fetchSnapshot(sim), first);
        return sim;
      }
      async function crashDuringRollback(): Promise<SimEnvironment> {
        const sim = await requestRollback();
        sim.apply().catch(() => {});
        while (counts(sim)['web'] !== undefined) await sim.clock.sleep(100);
        await sim.clock.advance(500);
        sim.crash();
        return sim;
      }
      const rollbackResults = (sim: SimEnvironment) => ended(sim).filter((hook) => hook.startsWith('pre_rollback'));

      it('is superseded by a revision of the stack pushed during the downtime', async () => {
        const sim = await crashDuringRollback();
        sim.source.push(files(back, 'echo newer', 'windlass-test/web:2'));
        await start(sim);
        await until(sim, () => running(sim).every((image) => image === 'windlass-test/web:2'));
        await until(sim, () => sim.deps.store.attempt('shop') === null);
        expect(rollbackResults(sim)).toEqual(['pre_rollback superseded: a newer revision arrived']);
        expect(counts(sim)).toEqual({ web: 2, side: 1 });
      });

      it('continues if the new commits change only other stacks', async () => {
        const sim = await crashDuringRollback();
        sim.source.push({ 'stacks/other/compose.yaml': compose('windlass-test/web:1') });
        await start(sim);
        await until(sim, () => rollbackResults(sim).length > 0);
        expect(rollbackResults(sim)).toEqual(['pre_rollback succeeded']);
        await until(sim, () => sim.deps.store.attempt('shop') === null);
        expect(running(sim)).toEqual(['windlass-test/busybox:1', 'windlass-test/busybox:1']);
      });

      it('supersedes the interrupted phase of the revision that it reverts', async () => {
        const sim = await killed('sleep 200');
        const commit = await fetchSnapshot(sim);
        await recordManualRollback(sim.ctx, 'shop', commit, sim.deps.store.applied('shop')!.revision);
        await start(sim);
        await until(sim, () => ended(sim).length > 0);
        expect(ended(sim)).toEqual(['pre_update superseded: a newer revision arrived']);
      });

      it('in progress is superseded by a change to its stack, but not by a change to another', async () => {
        const sim = await requestRollback('sleep 10');
        await start(sim);
        const isDown = () => counts(sim)['web'] === undefined;
        await until(sim, isDown);
        sim.source.push({ 'stacks/other/compose.yaml': compose('windlass-test/web:1') });
        await until(sim, () => rollbackResults(sim).length > 0);
        expect(rollbackResults(sim)).toEqual(['pre_rollback succeeded']);

        const other = await requestRollback('sleep 10');
        await start(other);
        await until(other, () => counts(other)['web'] === undefined);
        other.source.push(files(back, 'echo newer', 'windlass-test/web:2'));
        await until(other, () => rollbackResults(other).length > 0);
        expect(rollbackResults(other)).toEqual(['pre_rollback superseded: a newer revision arrived']);
      });
    });

    it.each(['apply', 'controller'])(
      'a resumed job that fails without retries fails the deploy, and the %s does not rerun the phase at once',
      async (actor) => {
        const twice = '  pre_update: [{ scale: { web: 0 } }, { job: say }, { job: second }]\n';
        const second = { 'stacks/shop/second.job.yaml': job('sleep 20; exit 3') };
        const sim = new SimEnvironment(1);
        sim.source.push({ ...files(twice), ...second });
        await applySuccessfully(sim);
        sim.source.push({ ...files(twice, 'echo hi', 'windlass-test/web:1'), ...second });
        sim.apply().catch(() => {});
        const begun = (name: string) =>
          sim.world.containersOf('shop').filter((container) => container.name.startsWith(`shop-pre_update-${name}`));
        while (begun('second').length === 0) await sim.clock.sleep(100);
        sim.crash();
        const [first] = begun('say');
        const expectedMessage = expect.stringMatching(/^pre_update .*shop.*job second: exit code 3/);
        const failed = () => sim.deps.store.runs({ stack: 'shop', limit: 9 }).filter((run) => run.outcome === 'failed');
        if (actor === 'apply') {
          expect([...(await sim.apply())!.failures.values()].map((fault) => [fault.code, fault.message])).toEqual([
            ['HOOK_FAILED', expectedMessage],
          ]);
          sims.push(sim);
        } else {
          await start(sim);
          const ready = () => sim.deps.store.conditions('shop').find((condition) => condition.type === 'Ready');
          await until(sim, () => ready()?.status === 'False');
          expect(ready()?.message).toMatch(/not repeated.*: pre_update .*shop.*job second: exit code 3/);
        }
        expect(begun('say').map((container) => container.id)).toEqual([first!.id]);
        expect(counts(sim)).toEqual({ web: 2, side: 1 });
        expect(failed().map((run) => run.message)).toEqual([expectedMessage]);
        expect(sim.deps.store.attempt('shop')?.lastFault).toEqual({ code: 'HOOK_FAILED', message: expectedMessage });
        if (actor === 'apply') return;
        // The job has run and failed, so the controller does not repeat it later either.
        await sim.run(sim.clock.sleep(600_000));
        expect(failed()).toHaveLength(1);
        expect(begun('say').map((container) => container.id)).toEqual([first!.id]);
      },
    );

    it('other stacks deploy while one stack waits for its resumed hooks', async () => {
      const sim = await killed('sleep 200');
      const other = { 'stacks/other/compose.yaml': compose('windlass-test/web:1') };
      sim.source.push(other);
      await start(sim);
      await until(sim, () =>
        sim.world.containersOf('other').some((container) => container.spec.image === 'windlass-test/web:1'),
      );
      await until(sim, () => sim.deps.store.attempt('other') === null);
      expect(ended(sim)).toEqual([]);
      await until(sim, () => sim.deps.store.attempt('shop') === null);
      expect(ended(sim)).toEqual(['pre_update succeeded']);
      expect(running(sim)).toEqual(['windlass-test/web:1', 'windlass-test/web:1']);
    });
  });

  it('during a manual hook run: the phase does not count as completed for the deploy', async () => {
    const sim = open();
    sim.source.push(files('  post_install: [{ job: say }]\n', 'exit 3'));
    await sim.apply();
    sim.source.push({ 'stacks/shop/say.job.yaml': job('sleep 20') });
    const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
    const { signal } = new AbortController();
    const byHand = runHookManually(sim.ctx, snapshot, 'shop', 'post_install', { signal });
    byHand.catch(() => {});
    while (
      !sim.world
        .containersOf('shop')
        .some((container) => /post_install-say/.test(container.name) && container.state === 'running')
    )
      await sim.clock.advance(100);
    sim.crash();
    await sim.run(resumeInterruptedHooks(sim.ctx, 'shop', { signal }));
    expect(sim.deps.store.attempt('shop')?.completedPhases).not.toContain('post_install');
    await applySuccessfully(sim);
    expect(phases(sim)).toBe('post_install');
  });
});
