// A plan identifies and observes the engine once, however many stacks it has, and starts before the fleet is loaded.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { diffStack } from '../../../src/app/deployments/diff.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { Fault } from '../../../src/core/fault.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const WEB = 'services:\n  web:\n    image: windlass-test/busybox:1\n';

let sim: SimEnvironment;
beforeEach(async () => {
  sim = new SimEnvironment();
  sim.source.push({ 'a/compose.yaml': WEB, 'b/compose.yaml': WEB, 'c/compose.yaml': WEB });
  await sim.run(applyPlan(sim.ctx, await sim.run(createPlan(sim.ctx)), { trigger: 'cli', prune: true }));
});
afterEach(() => sim.dispose());

/** Plans as a new process does, and returns what became of each stack. */
async function plan(): Promise<readonly string[]> {
  const { evaluations } = await sim.run(createPlan(new OperationContext(sim.deps)));
  return evaluations.map((evaluation) => (evaluation.kind === 'refused' ? evaluation.fault.code : evaluation.kind));
}

it('asks once, and before the source is fetched', async () => {
  const info = vi.spyOn(sim.deps.engine, 'info');
  const composeVersion = vi.spyOn(sim.deps.engine, 'composeVersion');
  const fetch = vi.spyOn(sim.deps.source, 'fetch');
  expect(await plan()).toEqual(['evaluated', 'evaluated', 'evaluated']);
  expect(info).toHaveBeenCalledOnce();
  expect(composeVersion).toHaveBeenCalledOnce();
  expect(info).toHaveBeenCalledBefore(fetch);
});

it('asks again after a failure, once for all stacks, and reports the error for each', async () => {
  const info = vi.spyOn(sim.deps.engine, 'info').mockRejectedValue(new Fault('COMPOSE_MISSING', 'no Compose'));
  expect(await plan()).toEqual(['COMPOSE_MISSING', 'COMPOSE_MISSING', 'COMPOSE_MISSING']);
  expect(info).toHaveBeenCalledTimes(2);
});

it('observes once, between the fetch and the load, also if a stack is new', async () => {
  sim.source.push({ 'd/compose.yaml': WEB });
  const fetch = vi.spyOn(sim.deps.source, 'fetch');
  const blob = vi.spyOn(sim.deps.source, 'blob');
  const observe = vi.spyOn(sim.deps.engine, 'observe');
  expect(await plan()).toEqual(['evaluated', 'evaluated', 'evaluated', 'evaluated']);
  expect(observe).toHaveBeenCalledExactlyOnceWith({ inspect: ['a', 'b', 'c'] });
  expect(observe).toHaveBeenCalledAfter(fetch);
  expect(observe).toHaveBeenCalledBefore(blob);
});

it('observes again for the details of a stack that has containers but was not deployed', async () => {
  sim.deps.store.deleteApplied('c');
  const observe = vi.spyOn(sim.deps.engine, 'observe');
  await plan();
  expect(observe.mock.calls.map(([{ inspect }]) => inspect)).toEqual([
    ['a', 'b'],
    ['a', 'b', 'c'],
  ]);
});

it('reports an engine whose early observation failed, without waiting for it a second time', async () => {
  const observe = vi.spyOn(sim.deps.engine, 'observe').mockRejectedValue(new Fault('ENGINE_UNREACHABLE', 'down'));
  await expect(plan()).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  expect(observe).toHaveBeenCalledOnce();
});

it('fetches once for the diff of a stack', async () => {
  const fetch = vi.spyOn(sim.deps.source, 'fetch');
  const { result } = await sim.run(diffStack(new OperationContext(sim.deps), { stack: 'a' }));
  expect(result).toMatchObject({ changes: [] });
  expect(fetch).toHaveBeenCalledOnce();
});
