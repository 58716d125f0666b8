// Crashes operations with hooks at every engine call, on the simulator.
import { describe, expect, it } from 'vitest';
import { resumeInterruptedHooks } from '../../../src/operations/hooks/resume-interrupted.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { countTo, everyNth, sweep } from '../../sweep.ts';
import { applySuccessfully, counts, files, open } from './phases-fixture.ts';

describe('containers that a phase added by scaling up', () => {
  const HOOKS = '  post_update: [{ scale: { web: 4 } }, { job: say }, { scale: { web: 3 } }]\n';
  const deploy = async (sim: SimEnvironment): Promise<void> => {
    sim.source.push(files(HOOKS));
    await applySuccessfully(sim);
    sim.source.push(files(HOOKS, 'echo hi', 'windlass-test/web:1'));
  };
  const webs = (sim: SimEnvironment): string[] =>
    sim.world
      .containersOf('shop')
      .map((container) => container.name)
      .filter((name) => /-web-\d+$/.test(name))
      .sort();

  it('are removed by the restore, leaving no drift', async () => {
    const sim = open();
    await deploy(sim);
    await applySuccessfully(sim);
    expect(webs(sim)).toEqual(['shop-web-1', 'shop-web-2']);
    const [evaluated] = await sim.evaluate();
    expect(evaluated).toMatchObject({ diff: { situation: 'same', changes: [] } });
  });

  it('are removed after a crash at any engine call', { tags: 'release-too', timeout: 60_000 }, async () => {
    const probe = open();
    await deploy(probe);
    const before = probe.world.count();
    await applySuccessfully(probe);
    const calls = probe.world.count() - before;
    for (const callNumber of sweep(countTo(calls), everyNth(9))) {
      const sim = new SimEnvironment(callNumber);
      try {
        await deploy(sim);
        sim.world.crashAt(callNumber, callNumber % 2 === 0 ? 'before' : 'after');
        await sim.apply().catch(() => {});
        sim.crash();
        await sim.clock.advance(60_000);
        const { signal } = new AbortController();
        await sim.run(resumeInterruptedHooks(sim.ctx, 'shop', { signal }));
        expect([callNumber, webs(sim).filter((name) => /-web-[34]$/.test(name))]).toEqual([callNumber, []]);
        for (let tries = 0; tries < 4 && (await sim.apply()) !== null; tries++);
        expect([callNumber, webs(sim)]).toEqual([callNumber, ['shop-web-1', 'shop-web-2']]);
      } finally {
        sim.dispose();
      }
    }
  });
});

describe('a controller crash during a deploy with hooks', () => {
  const HOOKS =
    '  pre_update: [{ scale: { web: 0 } }, { job: say }]\n' +
    '  post_update: [{ scale: { side: 0 } }, { job: say, once: revision }, { scale: { side: "ref+hook://previous" } }]\n';

  it('at any engine call: the next run finishes the deploy and restores all replica counts', {
    tags: 'release-too',
    timeout: 120_000,
  }, async () => {
    const deploy = async (sim: SimEnvironment): Promise<void> => {
      sim.source.push(files(HOOKS));
      await sim.apply();
      sim.source.push(files(HOOKS, 'echo hi; sleep 1', 'windlass-test/web:1'));
    };
    const probe = open();
    await deploy(probe);
    const before = probe.world.count();
    await applySuccessfully(probe);
    const calls = probe.world.count() - before;
    expect(calls).toBeGreaterThan(20);
    for (const callNumber of sweep(countTo(calls), everyNth(9)))
      for (const when of ['before', 'after'] as const) {
        const sim = new SimEnvironment(callNumber);
        try {
          await deploy(sim);
          sim.world.crashAt(callNumber, when);
          await sim.apply().catch(() => {});
          sim.crash();
          await sim.clock.advance(60_000);
          for (let tries = 0; tries < 4 && (await sim.apply()) !== null; tries++);
          const where = `crash ${when} call ${callNumber}`;
          expect(await sim.apply(), where).toBeNull();
          expect([where, counts(sim)]).toEqual([where, { web: 2, side: 1 }]);
          expect([...sim.deps.store.values('hook-run/').keys()], where).toEqual([]);
          const done = sim.deps.store
            .runs({ stack: 'shop', limit: 10 })
            .flatMap((run) => run.hooks ?? [])
            .filter((hook) => hook.outcome === 'succeeded' && hook.phase.endsWith('_update'));
          expect([where, done.map((hook) => hook.phase).sort()]).toEqual([where, ['post_update', 'pre_update']]);
        } finally {
          sim.dispose();
        }
      }
  });

  it('at any engine call of an uninstall: each phase succeeds exactly once', {
    tags: 'release-too',
    timeout: 120_000,
  }, async () => {
    const hooks = '  pre_uninstall: [{ job: say }, { scale: { web: 0 } }]\n  post_uninstall: [{ job: say }]\n';
    const { signal } = new AbortController();
    const deploy = async (sim: SimEnvironment): Promise<void> => {
      sim.source.push(files(hooks, 'echo hi; sleep 1'));
      await applySuccessfully(sim);
    };
    const remove = (sim: SimEnvironment) =>
      sim.run(uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', signal));
    const probe = open();
    await deploy(probe);
    const before = probe.world.count();
    await remove(probe);
    const calls = probe.world.count() - before;
    expect(calls).toBeGreaterThan(10);
    for (const callNumber of sweep(countTo(calls), everyNth(3))) {
      const sim = new SimEnvironment(callNumber);
      try {
        await deploy(sim);
        sim.world.crashAt(callNumber, 'before');
        await remove(sim).catch(() => {});
        sim.crash();
        await sim.clock.advance(60_000);
        // A controller does this at startup.
        await sim.run(resumeInterruptedHooks(sim.ctx, 'shop', { signal }));
        if (sim.deps.store.applied('shop')) await remove(sim);
        const recorded = sim.deps.store
          .runs({ stack: 'shop', limit: 10 })
          .flatMap((run) => run.hooks ?? [])
          .filter((hook) => hook.outcome === 'succeeded')
          .map((hook) => hook.phase);
        expect([callNumber, recorded.sort()]).toEqual([callNumber, ['post_uninstall', 'pre_uninstall']]);
      } finally {
        sim.dispose();
      }
    }
  });
});
