// What an adoption suspends or leaves out stays quiet, and what nobody has decided on is reported.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { applyPlan } from '../../src/app/deployments/apply-plan.ts';
import { createPlan } from '../../src/app/deployments/plan.ts';
import { collectDiagnostics } from '../../src/app/stacks/validate.ts';
import { getPlanExitCode } from '../../src/cli/exit-codes.ts';
import { Controller } from '../../src/controller/controller.ts';
import type { LogEntry } from '../../src/core/status/log-entry.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const web = (fields = ''): string => `services: { web: { image: "windlass-test/busybox:1", ${fields} } }`;
const fleet = (fields: string): string => `{ apiVersion: windlass/v1, kind: Fleet, ${fields} }`;
const SUSPENDED = '{ apiVersion: windlass/v1, kind: Stack, name: spare, suspend: { reason: unused } }';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const plan = (...stacks: string[]) => sim.run(createPlan(sim.ctx, stacks));
const readReady = (stack: string) => sim.deps.store.conditions(stack).find(({ type }) => type === 'Ready');

async function runController(): Promise<readonly LogEntry[]> {
  const log: LogEntry[] = [];
  const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: (entry) => log.push(entry) });
  await sim.run(controller.runOnce());
  await sim.run(controller.stop());
  return log.filter(({ level }) => level !== 'info');
}

it.each([web('env_file: .env'), 'services: ['])('fails nothing for the dormant stack %j', async (text) => {
  sim.source.push({ 'spare/compose.yaml': text, 'spare/stack.yaml': SUSPENDED });
  expect(getPlanExitCode(await plan())).toBe(0);
  expect(getPlanExitCode(await plan('spare'))).toBe(3);
  expect((await sim.run(collectDiagnostics(sim.ctx))).diagnostics).toMatchObject([{ severity: 'warning' }]);
  expect((await runController()).filter(({ level }) => level === 'error')).toEqual([]);
  expect(readReady('spare')?.reason).toBe('Suspended');
});

it('needs no Swarm for a dormant Swarm stack', async () => {
  sim.world.swarm.condition = 'not-manager';
  sim.source.push({
    'a/compose.yaml': web(),
    'spare/compose.yaml': web(),
    'spare/stack.yaml': SUSPENDED.replace('name:', 'runtime: swarm, name:'),
  });
  expect(getPlanExitCode(await plan())).toBe(0);
  expect(getPlanExitCode(await plan('spare'))).toBe(1);
  expect((await runController()).filter(({ level }) => level === 'error')).toEqual([]);
  expect(readReady('spare')?.reason).toBe('Suspended');
  expect(readReady('a')?.status).toBe('True');
});

it('still fails for a suspended stack that was deployed', async () => {
  sim.source.push({ 'spare/compose.yaml': web() });
  await sim.apply();
  sim.source.push({ 'spare/compose.yaml': web('env_file: .env'), 'spare/stack.yaml': SUSPENDED });
  expect(getPlanExitCode(await plan())).toBe(3);
});

it.each(['old/', 'old/*', '**/a/*.yaml'])('reports a folder that %s does not cover, once', async (entry) => {
  sim.source.push({ 'fleet.yaml': fleet(`discover: [], leftOut: ["${entry}"]`), 'old/a/compose.yaml': web() });
  expect(await runController()).toEqual([]);
  sim.source.push({ 'older/compose.yaml': web() });
  expect(await runController()).toMatchObject([{ reason: 'ProjectSkipped' }]);
  expect(await runController()).toEqual([]);
});

it('warns of a stack under `leftOut`', async () => {
  sim.source.push({ 'fleet.yaml': fleet('leftOut: [a/compose.yaml]'), 'a/compose.yaml': web() });
  expect((await plan()).snapshot.fleet.diagnostics).toMatchObject([{ code: 'PROJECT_NOT_LEFT_OUT' }]);
});

it('names the error of fleet.yaml for the stacks that only it can find', async () => {
  sim.source.push({ 'fleet.yaml': fleet('discover: [deep/*/]'), 'deep/a/compose.yaml': web() });
  await sim.run(applyPlan(sim.ctx, await plan(), { trigger: 'cli', prune: true }));
  sim.source.push({ 'fleet.yaml': fleet('discovr: [deep/*/]'), 'deep/b/compose.yaml': web() });
  const { prunePlan, snapshot } = await plan();
  expect(prunePlan.removable).toEqual([]);
  expect(snapshot.fleet.diagnostics).toHaveLength(1);
  await expect(plan('b')).rejects.toThrow('discovr');
  await runController();
  expect(readReady('a')?.message).toContain('discovr');
});
