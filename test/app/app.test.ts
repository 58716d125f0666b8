// Tests the contract of the services: results equal `-o json`, secrets are redacted, and changes need consent.
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { App } from '../../src/app/app.ts';
import type { StreamCall } from '../../src/app/call.ts';
import type { PlanView } from '../../src/app/deployments/plan.ts';
import { expose } from '../../src/app/expose.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { QUIET_CALL } from './quiet-call.ts';

const COMPOSE = 'services:\n  web:\n    image: windlass-test/busybox:1\n';
const FLEET = {
  'stacks/shop/compose.yaml': COMPOSE,
  'stacks/wiki/compose.yaml': COMPOSE,
  'stacks/blog/compose.yaml': COMPOSE,
};

let sim: SimEnvironment;
let app: App;
const apply = (prune: boolean, confirm = async () => {}) =>
  sim.run(app.deployments.apply({ stacks: [], prune }, { ...QUIET_CALL, onPreview: () => {}, confirm }));

beforeEach(async () => {
  sim = new SimEnvironment();
  app = new App(sim.deps);
  sim.source.push(FLEET);
  await apply(true);
});
afterEach(() => sim.dispose());

describe('service results', () => {
  it('equal the output of -o json', async () => {
    const stack = 'shop';
    const methods: Record<string, () => Promise<unknown>> = {
      get: () => app.stacks.list(),
      'get shop': () => app.stacks.get({ stack }),
      history: () => app.stacks.history({ limit: 20 }),
      events: () => app.stacks.events({ limit: 50 }),
      'trace shop': () => app.stacks.trace({ subject: stack }),
      plan: async () => (await app.deployments.plan({ stacks: [] })).result,
      'diff shop': async () => (await app.deployments.diff({ stack })).result,
      prune: async () => (await app.deployments.previewPrune({ stacks: [] })).result,
      'unlock shop': () => app.system.unlock({ stack, force: false }),
    };
    for (const [command, method] of Object.entries(methods)) {
      const { out } = await windlass(sim, [...command.split(' '), '-o', 'json']);
      expect(await sim.run(method()), command).toEqual(JSON.parse(out));
    }
  });

  it('are redacted', async () => {
    sim.deps.hide('hunter2');
    const { result } = await app.stacks.suspend({ stack: 'shop', reason: 'rotate hunter2', untilMs: 0 });
    expect(result.reason).toBe('rotate [redacted]');
    expect((await app.stacks.get({ stack: 'shop' })).holds).toMatchObject([{ reason: 'rotate [redacted]' }]);
  });

  it('are redacted in streams and progress too, except for the words that callers branch on', async () => {
    sim.deps.hide('error');
    const received: unknown[] = [];
    const receive = (item: unknown) => void received.push(item);
    const method = expose(new OperationContext(sim.deps), (_ctx, call: StreamCall<unknown>) => {
      call.note('an error');
      call.onItem({ severity: 'error', summary: 'error', status: 'an error' });
    });
    await method({ ...QUIET_CALL, note: receive, onItem: receive });
    expect(received).toEqual(['an [redacted]', { severity: 'error', summary: '[redacted]', status: 'an [redacted]' }]);
  });
});

describe('a stack that was removed from git', () => {
  beforeEach(() => void sim.source.push({ 'stacks/blog/compose.yaml': null }));

  it('is uninstalled only with consent', async () => {
    const declined = new Error('declined');
    await expect(apply(true, () => Promise.reject(declined))).rejects.toBe(declined);
    expect(sim.deps.store.applied('blog')).not.toBeNull();
    expect((await apply(true)).result?.removed).toMatchObject([{ stack: 'blog', trigger: 'test' }]);
  });

  it('is left out of an apply without pruning, which then needs no consent', async () => {
    const confirm = vi.fn(async () => {});
    const { result, details } = await apply(false, confirm);
    expect(confirm).not.toHaveBeenCalled();
    expect(details.view.prunePlan.removable).toEqual([]);
    expect(result).toEqual({ runs: [], removed: [], failures: {}, leftOut: {} });
  });

  it('is left out of a reconcile without a controller', async () => {
    const previews: PlanView[] = [];
    await sim.run(
      app.deployments.reconcile(
        { wait: false, timeoutMs: 1_000 },
        { ...QUIET_CALL, onPreview: (view) => previews.push(view) },
      ),
    );
    expect(previews.map(({ prunePlan }) => prunePlan.removable)).toEqual([[]]);
    expect(sim.deps.store.applied('blog')).not.toBeNull();
  });
});
