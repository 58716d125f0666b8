// Manual runs follow the controller's rules for deploy windows, events and status.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { createPlan, type PlanView } from '../../../src/app/deployments/plan.ts';
import { previewPrune, pruneStacks } from '../../../src/app/deployments/prune.ts';
import { reconcileNow } from '../../../src/app/deployments/reconcile.ts';
import { updateBlockedStatuses } from '../../../src/app/deployments/record-status.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const WEB = 'services:\n  web:\n    image: windlass-test/busybox:1\n';
const PUBLISHED = `${WEB}    ports: ["8080:80"]\n`;
const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
const { signal } = new AbortController();

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const condition = (stack: string, type: string) =>
  sim.deps.store.conditions(stack).find((entry) => entry.type === type);
const listDeployed = () =>
  sim.deps.store
    .allApplied()
    .map(({ stack }) => stack)
    .sort();

async function apply(options: Parameters<typeof createPlan>[2] = {}): Promise<PlanView> {
  const plan = await sim.run(createPlan(sim.ctx, [], options));
  const { failures } = await sim.run(applyPlan(sim.ctx, plan, { trigger: 'cli', prune: true }));
  expect([...failures]).toEqual([]);
  return plan;
}

describe('a closed deploy window', () => {
  beforeEach(() => {
    const hour = (new Date(sim.clock.nowMs()).getUTCHours() + 12) % 24;
    sim.source.push({
      'db/compose.yaml': WEB,
      'db/stack.yaml': `${STACK}windows: [{ allow: "0 ${hour} * * *", duration: 2h, timezone: UTC }]\n`,
      'blog/compose.yaml': WEB,
      'blog/stack.yaml': `${STACK}dependsOn: [db]\n`,
      'admin/compose.yaml': WEB,
      'admin/stack.yaml': `${STACK}dependsOn: [blog]\n`,
      'other/compose.yaml': WEB,
    });
  });

  it('delays the stack and its dependents until it opens', async () => {
    const call = { signal, stop: signal, trigger: 'cli', note: () => {}, onPreview: () => {} };
    const { details } = await sim.run(reconcileNow(sim.ctx, { wait: false, timeoutMs: 1_000 }, call));
    expect(listDeployed()).toEqual(['other']);
    expect(condition('db', 'Ready')?.reason).toBe('OutsideWindow');
    expect(details?.view.waiting.get('admin')).toEqual({ kind: 'waiting', provider: 'blog' });
    await sim.clock.advance(12 * 3_600_000);
    await apply({ obeysWindows: true });
    expect(listDeployed()).toEqual(['admin', 'blog', 'db', 'other']);
  });

  it('delays neither apply nor a heal', async () => {
    await apply();
    expect(listDeployed()).toEqual(['admin', 'blog', 'db', 'other']);
    sim.world.kill(sim.world.containersOf('db')[0]!.id);
    await apply({ obeysWindows: true });
    expect(sim.world.containersOf('db').map(({ state }) => state)).toEqual(['running']);
  });
});

describe('the Uninstalled event', () => {
  const prune = async () =>
    sim.run(pruneStacks(sim.ctx, (await previewPrune(sim.ctx)).prunePlan.digest, signal, signal));
  it.each([
    ['apply', WEB, apply],
    ['a handover', PUBLISHED, apply],
    ['prune', WEB, prune],
  ])('is emitted once by %s', async (_title, successor, run) => {
    sim.source.push({ 'old/compose.yaml': PUBLISHED });
    await apply();
    const revision = sim.source.push({ old: null, 'new/compose.yaml': successor });
    await run();
    const events = sim.deps.store.events({ limit: 50 }).filter(({ reason }) => reason === 'Uninstalled');
    expect(events).toMatchObject([{ stack: 'old', level: 'info', revision }]);
  });
});

it('reports an invalid stack of a verified commit as Verified', async () => {
  sim.source.push({ 'shop/compose.yaml': WEB, 'shop/stack.yaml': `${STACK}nonsense: true\n` });
  const plan = await sim.run(createPlan(sim.ctx));
  // The simulated source cannot sign, so signatures are required only once the plan has passed its checks.
  const trust = { deploy: 'head' } as Dependencies['trust'];
  updateBlockedStatuses(new OperationContext({ ...sim.deps, trust }), plan);
  expect(condition('shop', 'Stalled')?.reason).toBe('InvalidSpec');
  expect(condition('shop', 'Verified')).toMatchObject({ status: 'True', reason: 'Verified' });
});
