// A simulated fleet for the tests of changes that cross stacks.
import { expect, onTestFinished } from 'vitest';
import type { PlanResult } from '../../../src/app/deployments/plan-result.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

export const IMAGE = 'image: windlass-test/busybox:1';

/** Pushes and applies `files`. The environment is disposed when the test ends. */
export async function deployFleet(files: Record<string, string>, sim = new SimEnvironment()) {
  let controller: Controller | null = null;
  onTestFinished(async () => {
    if (controller) await sim.run(controller.stop());
    sim.dispose();
  });
  const run = (line: string) => windlass(sim, line.split(' '));
  const plan = async (...stacks: string[]): Promise<PlanResult> =>
    JSON.parse((await windlass(sim, ['plan', ...stacks, '-o', 'json'])).out);
  const fleet = {
    sim,
    run,
    plan,
    planStack: async (name: string) => (await plan()).stacks.find(({ stack }) => stack === name),
    /** Asserts that one apply succeeds and leaves nothing to do. */
    async converge(): Promise<void> {
      const { code, out, err } = await run('apply --yes');
      expect(code, out + err).toBe(0);
      const after = await run('plan --detailed-exitcode');
      expect(after.code, after.out).toBe(0);
    },
    async prune(stack: string): Promise<void> {
      const { digest } = JSON.parse((await run(`prune ${stack} -o json`)).out);
      expect((await run(`prune ${stack} --confirm ${digest}`)).code).toBe(0);
    },
    listRunning: (...stacks: string[]) =>
      stacks.filter((stack) => sim.world.containersOf(stack).some(({ state }) => state === 'running')),
    getReady: (stack: string) => sim.deps.store.conditions(stack).find(({ type }) => type === 'Ready'),
    async startController(): Promise<void> {
      controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
      await sim.run(controller.start());
    },
    async until(isDone: () => boolean): Promise<void> {
      for (let tries = 0; tries < 200 && !isDone(); tries++) await sim.run(sim.clock.sleep(250));
      expect(isDone()).toBe(true);
    },
  };
  sim.source.push(files);
  await fleet.converge();
  return fleet;
}
