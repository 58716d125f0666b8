// Operations find a stack through the node and runtime of its applied record.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { toStoredPlacement } from '../../../src/core/state/placement.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { scaleStack } from '../../../src/operations/lifecycle/scale.ts';
import { runLifecycleAction } from '../../../src/operations/lifecycle/start-stop.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import type { EvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();
let sim: SimEnvironment;
const readApplied = () => sim.deps.store.applied('shop')!;
const countContainers = () => sim.world.engine.containers.size;

beforeEach(() => {
  sim = new SimEnvironment();
  sim.source.push({ 'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }' });
});
afterEach(() => sim.dispose());

it('compares, applies, scales and removes a stack through its runtime', async () => {
  const runtime = sim.ctx.node.runtime('compose');
  const spies = (['compare', 'apply', 'scale', 'remove'] as const).map((method) => vi.spyOn(runtime, method));
  await sim.apply();
  expect(countContainers()).toBe(1);

  sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
  const [evaluated] = await sim.evaluate();
  const scaled = await sim.run(scaleStack(sim.ctx, evaluated as EvaluatedStack, new Map([['web', 3]]), signal));
  expect(scaled).toEqual([{ service: 'web', before: 1, after: 3 }]);
  expect(countContainers()).toBe(3);

  await sim.run(uninstall(sim.ctx, readApplied(), 'test', signal));
  expect(countContainers()).toBe(0);
  for (const spy of spies) expect(spy).toHaveBeenCalled();
});

it('stores a placement only if it is not the default', async () => {
  await sim.apply();
  expect(readApplied()).not.toHaveProperty('node');
  expect(readApplied()).not.toHaveProperty('runtime');
  expect(toStoredPlacement({ node: 'edge', runtime: 'swarm' })).toEqual({ node: 'edge', runtime: 'swarm' });
});

it('does not mistake a local project for a stack on another node or runtime', async () => {
  await sim.apply();
  sim.world.clearCalls();
  const uninstallAt = (placement) => sim.run(uninstall(sim.ctx, { ...readApplied(), ...placement }, 'test', signal));
  const refusal = { code: 'NODE_UNKNOWN', data: { node: 'edge' } };
  await expect(uninstallAt({ runtime: 'nomad' })).rejects.toMatchObject({ code: 'USAGE', data: { runtime: 'nomad' } });
  await expect(uninstallAt({ node: 'edge' })).rejects.toMatchObject(refusal);
  sim.deps.store.putApplied({ ...readApplied(), stack: 'shop@edge', node: 'edge' });
  await expect(sim.run(runLifecycleAction(sim.ctx, 'shop@edge', 'stop', signal))).rejects.toMatchObject(refusal);
  await expect(sim.run(backup(sim.ctx, 'shop@edge', { signal }))).rejects.toMatchObject(refusal);
  expect(sim.world.mutatingCalls()).toEqual([]);
});

it('has one context per node, reachable from each of the others', () => {
  sim.addNode('attic');
  const attic = sim.ctx.forStack('shop@attic');
  expect(sim.ctx.nodeNames).toEqual(['local', 'attic']);
  expect(attic.node.name).toBe('attic');
  expect(sim.ctx.forStack({ node: 'attic' })).toBe(attic);
  expect(attic.forStack('shop')).toBe(sim.ctx);
});
