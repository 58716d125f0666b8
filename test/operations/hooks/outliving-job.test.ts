// A migration that outlives its process, as the controller and `apply` meet it.
import { expect, it } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { runHookManually } from '../../../src/operations/lifecycle/run-hook.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';
import { applySuccessfully, counts, files, open } from './phases-fixture.ts';

const HOOKS = '  pre_update: [{ scale: { web: 0 } }, { job: say }]\n';
const findJob = (sim: SimEnvironment) => sim.world.containersOf('shop').find(({ name }) => name.includes('-say-'));

async function crashInJob(sim: SimEnvironment, work: Promise<unknown>): Promise<void> {
  work.catch(() => {});
  while (findJob(sim)?.state !== 'running') await sim.run(sim.clock.sleep(100));
  sim.crash();
}

it.each([1, 2])('survives a crash and a shutdown, and only version %d starts afterwards', async (version) => {
  const sim = open();
  sim.source.push(files(HOOKS));
  await applySuccessfully(sim);
  sim.source.push(files(HOOKS, 'sleep 20', 'windlass-test/web:1'));
  await crashInJob(sim, sim.apply());
  const job = findJob(sim)!;
  const old = sim.world.containersOf('shop').find(({ name }) => name === 'shop-web-1')!;
  const { finishedAtMs } = old;
  sim.source.push(files(HOOKS, 'sleep 20', `windlass-test/web:${version}`));
  for (const isDone of [() => true, () => sim.deps.store.attempt('shop') === null]) {
    expect(job.state).toBe('running');
    const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    do await sim.run(sim.clock.sleep(2_000));
    while (!isDone());
    await sim.run(controller.stop());
  }
  expect(job.exitCode).toBe(0);
  expect(findJob(sim) === job).toBe(version === 1);
  expect(old.finishedAtMs).toBe(finishedAtMs);
  expect(counts(sim)).toEqual({ web: 2, side: 1 });
});

it('heals the other services while it waits for the job', async () => {
  const sim = open();
  sim.source.push(files(HOOKS));
  await applySuccessfully(sim);
  sim.source.push(files(HOOKS, 'sleep 60', 'windlass-test/web:1'));
  await crashInJob(sim, sim.apply());
  sim.world.engine.remove(sim.world.containersOf('shop').find(({ name }) => name === 'shop-side-1')!);
  const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.start());
  while (!counts(sim)['side']) await sim.run(sim.clock.sleep(1_000));
  await sim.run(controller.stop());
  expect(findJob(sim)?.state).toBe('running');
  expect(counts(sim)).toEqual({ side: 1 });
});

it.each([
  ['nothing', undefined],
  ['an update', 'windlass-test/web:1'],
])('fails an apply that deploys %s if the hook that it resumed fails', async (_, image) => {
  const sim = open();
  const render = (tag?: string) => files('  test: [{ job: say }]\n', 'sleep 5; exit 3', tag);
  const snapshot = await sim.ctx.reader.read(sim.source.push(render()));
  await applySuccessfully(sim);
  await crashInJob(sim, runHookManually(sim.ctx, snapshot, 'shop', 'test', { signal: new AbortController().signal }));
  sim.source.push(render(image));
  // The lease of the crashed process expires.
  await sim.clock.advance(3_600_000);
  const { code, out } = await sim.run(windlass(sim, ['apply', '--yes', '-o', 'json']));
  expect(JSON.parse(out).failures.shop.code).toBe('HOOK_FAILED');
  expect(code).toBe(1);
});
