// A stack with hooks for the tests of phases.
import { afterEach, expect } from 'vitest';
import { jobLabels } from '../../../src/adapters/docker/jobs/container-spec.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

export const compose = (image = 'windlass-test/busybox:1') =>
  `services:\n  web:\n    image: ${image}\n    scale: 2\n  side:\n    image: windlass-test/busybox:1\n`;
export const job = (script: string) =>
  `apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: ${JSON.stringify(script)}\n`;
export const stack = (hooks: string, more = '') => `apiVersion: windlass/v1\nkind: Stack\n${more}hooks:\n${hooks}`;

export const sims: SimEnvironment[] = [];
export const open = (seed = 1): SimEnvironment => {
  const sim = new SimEnvironment(seed);
  sims.push(sim);
  return sim;
};
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

export const files = (hooks: string, script = 'echo hi', image?: string) => ({
  'stacks/shop/compose.yaml': compose(image),
  'stacks/shop/stack.yaml': stack(hooks),
  'stacks/shop/say.job.yaml': job(script),
});
export const counts = (sim: SimEnvironment): Record<string, number> => {
  const found: Record<string, number> = {};
  for (const container of sim.world.containersOf('shop'))
    if (container.state === 'running' && !(jobLabels.owner in container.spec.labels))
      found[container.spec.labels['com.docker.compose.service'] ?? ''] =
        (found[container.spec.labels['com.docker.compose.service'] ?? ''] ?? 0) + 1;
  return found;
};
export const applySuccessfully = async (sim: SimEnvironment): Promise<void> => {
  const outcome = await sim.apply();
  expect([...outcome!.failures.values()].map(String)).toEqual([]);
};
