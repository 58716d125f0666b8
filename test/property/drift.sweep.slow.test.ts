// Checks that one apply repairs any sequence of manual changes without touching data or external containers.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { DeployRun } from '../../src/operations/deploy/deploy-run.ts';
import { deploySteps, type StepInputs } from '../../src/operations/deploy/steps/registry.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { bySuite } from '../sweep.ts';

const compose = `services:
  web: {image: windlass-test/web:1, networks: {default: {aliases: [www]}, back: {}}, mem_limit: 64m}
  side: {image: windlass-test/busybox:1, deploy: {replicas: 2}}
  db: {image: windlass-test/busybox:1, volumes: ["data:/data"], networks: [back]}
networks: {back: {}}
volumes: {data: {}}
`;

const act = fc.tuple(
  fc.constantFrom('kill', 'stop', 'remove', 'rename', 'pause', 'disconnect', 'reconnect', 'update', 'moveTag', 'start'),
  fc.nat(3),
);

describe('drift', () => {
  it('of any kind and number is healed by one apply, and the next plan is empty', { tags: 'release-too' }, async () => {
    await fc.assert(
      fc.property(fc.array(act, { minLength: 1, maxLength: 6 }), fc.nat(), async (acts, seed) => {
        const sim = new SimEnvironment(seed);
        try {
          const externalId = sim.world.addExternalContainer('stranger', { network: 'bridge' });
          sim.source.push({ 'stacks/shop/compose.yaml': compose });
          await sim.apply();
          for (const [change, index] of acts) applyDrift(sim, change, index);
          const outcome = await sim.apply();
          expect([...(outcome?.failures.values() ?? [])].map(String)).toEqual([]);
          sim.world.clearCalls();
          expect(await sim.apply()).toBeNull();
          expect(sim.world.mutatingCalls()).toEqual([]);
          // Compose numbers a new replica after the highest one, so only the services are compared.
          expect(
            sim.world
              .containersOf('shop')
              .map((container) => `${container.name.split('-')[1]} ${container.state}`)
              .sort(),
          ).toEqual(['db running', 'side running', 'side running', 'web running']);
          expect(sim.world.container('stranger').id).toBe(externalId);
        } finally {
          sim.dispose();
        }
      }),
      { numRuns: bySuite({ ci: 15, release: 40 }) },
    );
  });

  it('is never healed by a step that touches data', () => {
    const run = {
      deps: { store: {}, clock: {}, settings: {}, files: {}, engine: {}, source: {} },
      ctx: {},
      stacks: new Map(),
    } as unknown as DeployRun;
    expect(deploySteps(run, {} as StepInputs).map((step) => step.touches)).not.toContain('data');
  });
});

function applyDrift(sim: SimEnvironment, change: string, index: number): void {
  const all = sim.world.containersOf('shop');
  const container = all[index % Math.max(1, all.length)];
  if (!container) return;
  try {
    if (change === 'kill') sim.world.kill(container.id);
    if (change === 'stop') sim.world.stop(container.id);
    if (change === 'remove') sim.world.remove(container.id);
    if (change === 'rename') sim.world.rename(container.id, `mine-${index}`);
    if (change === 'pause') sim.world.pause(container.id);
    if (change === 'start') sim.world.start(container.id);
    if (change === 'disconnect') sim.world.disconnect(container.id, 'shop_back');
    if (change === 'reconnect') {
      sim.world.disconnect(container.id, 'shop_default');
      sim.world.connect(container.id, 'shop_default');
    }
    if (change === 'update') sim.world.update(container.id, { memoryBytes: 128 * 2 ** 20 });
    if (change === 'moveTag') sim.world.moveTag('windlass-test/web:1', String(index));
  } catch {
    // The engine rejects a change that the container's state does not allow, as it would for an operator.
  }
}
