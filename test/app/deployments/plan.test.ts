// A plan identifies the engine and Compose once, however many stacks it has.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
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
