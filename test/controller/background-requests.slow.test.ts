// Tests what the controller does while a request is planned or executed. The evaluation of signatures is mocked.

import { afterEach, describe, expect, it, vi } from 'vitest';
import { openLedger } from '../../src/adapters/sqlite/ledger.ts';
import { App } from '../../src/app/app.ts';
import { findRequestActivity } from '../../src/app/requests/activity.ts';
import { summarizeStacks } from '../../src/app/stacks/status.ts';
import { runControllerOnce } from '../../src/app/system/run-controller.ts';
import { formatStatus, formatStatuses } from '../../src/cli/views/status.ts';
import { Controller } from '../../src/controller/controller.ts';
import { Reporter } from '../../src/controller/reporter.ts';
import { Fault } from '../../src/core/fault.ts';
import type { Request } from '../../src/core/spec/kinds/request.ts';
import { OperationContext } from '../../src/operations/context.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import { runRequests } from '../../src/operations/requests/run-requests.ts';
import { leaseName } from '../../src/state/stack-lease.ts';
import { QUIET_CALL } from '../app/quiet-call.ts';
import { CrashingProcess, never, RestoreWorld } from '../sim/restore-world.ts';

const trustMock = vi.hoisted(() => ({ load: (_tip: string): unknown => ({}) }));
vi.mock('../../src/operations/trust/trust-snapshot.ts', () => ({
  loadTrustSnapshot: async (_deps: unknown, tip: string) => trustMock.load(tip),
}));

const compose = (image = 'busybox:1'): string =>
  `services: { web: { image: "windlass-test/${image}", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`;
const FILES = { 'shop/compose.yaml': compose(), 'blog/compose.yaml': compose() };

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
});

/** Approves a restore of `shop`, which blocks in the given stage until `open` is called. */
async function setUp(stage: 'planning' | 'execution') {
  const world = new RestoreWorld();
  const { sim } = world;
  cleanups.push(() => world.dispose());
  const firstTip = sim.source.push(FILES);
  await sim.apply();
  const revision = { source: 'fleet', ref: 'refs/heads/main', commit: firstTip };
  const archive = await world.archive('shop', { volumes: { data: 'archived' }, change: { revision } });
  const ledger = openLedger({ directory: sim.dir, fleet: 'f' });
  cleanups.push(() => ledger.close());
  const request: Request = {
    apiVersion: 'windlass/v1',
    kind: 'Restore',
    stack: 'shop',
    archive,
    safety: 'none',
    reason: 'damaged',
    expires: '2030-01-01T00:00:00Z',
  };
  const rejectedAt = new Set<string>();
  trustMock.load = (tip) => {
    const isOutdated = (ledger.acceptedTip() ?? tip) !== tip;
    const state = isOutdated ? 'refused' : rejectedAt.has(tip) ? 'rejected' : 'ready';
    const signatures = { requester: null, approvals: [], nonces: ['n'] };
    const evaluation = { state, reason: state, detail: '', request, subject: 's', ...signatures };
    return {
      requests: [{ id: 'back', path: 'requests/back.yaml', bytes: new Uint8Array(), evaluation }],
      misnamed: [],
      skippedCount: 0,
      presentIds: new Set(['back']),
      objects: new Map(),
      chain: { effective: { sha256: 'p', bytes: new Uint8Array() } },
      ledger,
      tip,
    };
  };
  const gate = Promise.withResolvers<void>();
  const blocked = { count: 0 };
  const block = <T extends object>(inner: T, method: keyof T): T =>
    new Proxy(inner, {
      get(target, key) {
        const value = Reflect.get(target, key, target);
        if (typeof value !== 'function') return value;
        if (key !== method) return value.bind(target);
        return async (...args: unknown[]) => {
          blocked.count++;
          await gate.promise;
          return value.apply(target, args);
        };
      },
    });
  const trust = { deploy: 'none' as const, anchor: {} as never, ledger, files: async () => ({}) };
  const createController = (): Controller => {
    const { archives, payloads } = sim.deps;
    const deps: Dependencies = {
      ...sim.deps,
      trust,
      ...(stage === 'planning'
        ? { archives: { ...archives!, store: block(archives!.store, 'verify') } }
        : { payloads: block(payloads!, 'write') }),
    };
    const controller = new Controller({ deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    cleanups.push(() => {
      gate.resolve();
      return sim.run(controller.stop());
    });
    return controller;
  };
  const until = async (condition: () => boolean): Promise<void> => {
    for (let tries = 0; tries < 200 && !condition(); tries++) await sim.run(sim.clock.sleep(500));
    expect(condition()).toBe(true);
  };
  return {
    world,
    sim,
    ledger,
    rejectedAt,
    blocked,
    until,
    createController,
    open: () => gate.resolve(),
    state: () => ledger.snapshot('back')?.state,
    image: (stack: string) => sim.world.containersOf(stack)[0]?.spec.image.replace('windlass-test/', ''),
    async start(): Promise<Controller> {
      const controller = createController();
      await sim.run(controller.start());
      await until(() => blocked.count > 0);
      return controller;
    },
    runRequests: () => sim.run(runRequests(new OperationContext({ ...sim.deps, trust }), firstTip, never)),
    async runPass(): Promise<readonly string[]> {
      gate.resolve();
      await sim.clock.advance(1);
      const call = { ...QUIET_CALL, stop: never, onItem: () => {} };
      const problems = await sim.run(runControllerOnce(new OperationContext({ ...sim.deps, trust }), call));
      return problems.map(({ stack, reason }) => `${stack} ${reason}`.trim());
    },
    async crashBefore(call: string): Promise<void> {
      const process = new CrashingProcess();
      process.crashBefore = call;
      world.restart(process);
      await sim.run(runRequests(new OperationContext({ ...sim.deps, trust }), firstTip, never)).catch(() => {});
      expect(process.hasCrashed).toBe(true);
      world.restart();
    },
    async apply({ hasLedger }: { hasLedger: boolean }) {
      const call = { ...QUIET_CALL, onPreview: () => {}, confirm: async () => {} };
      const app = new App({ ...sim.deps, trust: hasLedger ? trust : null });
      return (await sim.run(app.deployments.apply({ stacks: [], prune: true }, call))).details.view;
    },
  };
}

describe('while a restore runs', () => {
  it.each(['new', 'resumed after a crash'])('other stacks are deployed and healed: %s', async (kind) => {
    const { world, sim, start, crashBefore, until, open, state, image, blocked } = await setUp('execution');
    if (kind !== 'new') await crashBefore('payloads.write');
    await start();
    sim.source.push({ ...FILES, 'blog/compose.yaml': compose('web:1') });
    await until(() => image('blog') === 'web:1' && sim.deps.store.attempt('blog') === null);
    sim.world.kill('blog-web-1');
    await until(() => sim.world.container('blog-web-1').state === 'running');
    expect(state()).toBe('executing');
    open();
    await until(() => state() === 'succeeded');
    expect([world.readMount('shop-web-1', '/data'), blocked.count]).toEqual(['archived', 1]);
  });

  it('`wait` names its step, the next request names it, and `get` shows no made-up commit afterwards', async () => {
    const { sim, ledger, start, until, open, state } = await setUp('execution');
    await start();
    const deps = { ...sim.deps, trust: { ledger } as never };
    const note = vi.fn();
    const input = { stacks: ['shop'], type: 'Stalled', timeoutMs: 500, revision: null, failFast: false } as const;
    await sim.run(new App(deps).stacks.wait(input, { ...QUIET_CALL, note }));
    expect(note).toHaveBeenCalledWith(`shop: request back: ${findRequestActivity(deps, 'back')?.step}`);
    expect(findRequestActivity(deps, 'next', true)?.step).toContain('request back');
    const up = sim.deps.engine.up.bind(sim.deps.engine);
    vi.spyOn(sim.deps.engine, 'up').mockImplementation((...args) => sim.clock.sleep(3_000).then(() => up(...args)));
    open();
    await until(() => findRequestActivity(deps, 'back')?.detail !== undefined);
    await until(() => state() === 'succeeded');
    const stacks = summarizeStacks(sim.ctx, ['shop']);
    expect(stacks[0]?.revision).toBe(sim.deps.store.applied('shop')?.revision);
    expect(formatStatuses({ width: 200, paint: (_, text) => text }, stacks, 0)).toContain(
      ` ${stacks[0]?.summary.running?.restored?.commit?.slice(0, 7)} `,
    );
  });

  it('the record names the archive and its commit afterwards, also once the restored revision is forgotten', async () => {
    const { sim, start, until, open, state } = await setUp('execution');
    const commit = sim.deps.store.applied('shop')?.revision;
    await start();
    open();
    await until(() => state() === 'succeeded');
    const revision = sim.deps.store.applied('shop')?.revision ?? '';
    const restored = { archive: sim.deps.state.archive.syntheticCommits.get(revision)?.archive, commit };
    const app = new App(sim.deps);
    const status = await app.stacks.get({ stack: 'shop' });
    expect(status.restoredVersions).toEqual({ [revision]: restored });
    expect((await app.stacks.overview({ stack: 'shop' })).commit).toMatchObject({ id: revision, restored });
    expect(formatStatus({ paint: (_, text) => text }, status, 0)).not.toContain(revision.slice(0, 7));
    sim.deps.state.archive.syntheticCommits.delete(revision);
    const events = await app.stacks.events({ stack: 'shop', limit: 50 });
    expect(events.find(({ reason }) => reason === 'Restored')).toMatchObject({ revision, restored });
    expect(events.map(({ message }) => message).join()).not.toContain(revision.slice(0, 7));
    const runs = await app.stacks.history({ stack: 'shop', limit: 50 });
    expect(runs.find((run) => run.revision === revision)?.restored).toEqual(restored);
  });

  it('its own stack is not deployed', async () => {
    const { sim, start, until, open, state, image } = await setUp('execution');
    await start();
    sim.source.push({ 'shop/compose.yaml': compose('web:1'), 'blog/compose.yaml': compose('web:1') });
    await until(() => image('blog') === 'web:1');
    expect(image('shop')).toBe('busybox:1');
    open();
    await until(() => state() === 'succeeded');
  });

  it('its own stack is pruned only afterwards', async () => {
    const { sim, start, until, open, state, image } = await setUp('execution');
    await start();
    sim.source.push({ shop: null, 'blog/compose.yaml': compose('web:1') });
    await until(() => image('blog') === 'web:1');
    expect(image('shop')).toBe('busybox:1');
    open();
    await until(() => state() === 'succeeded' && image('shop') === undefined);
  });

  it('a shutdown waits for it', async () => {
    const { sim, start, open, state } = await setUp('execution');
    const stopped = (await start()).stop().then(state);
    await sim.run(sim.clock.sleep(5_000));
    open();
    expect(await sim.run(stopped)).toBe('succeeded');
  });

  it('a single pass that is stopped meanwhile ends with it', async () => {
    const { sim, createController, until, blocked, open, state } = await setUp('execution');
    const controller = createController();
    const pass = controller.runOnce();
    await until(() => blocked.count > 0);
    const stopped = controller.stop();
    open();
    await sim.run(Promise.all([pass, stopped]));
    expect(state()).toBe('succeeded');
  });

  it('a single pass waits for it', async () => {
    const { sim, createController, until, blocked, open, state } = await setUp('execution');
    const pass = createController().runOnce();
    const ended = pass.then((problems) => [problems, state()]);
    await until(() => blocked.count > 0);
    open();
    expect(await sim.run(ended)).toEqual([[], 'succeeded']);
  });
});

describe.each(['COMPOSE_FAILED', 'VOLUME_CHANGED'] as const)('a single pass whose heal fails with %s', (code) => {
  async function failHeal(stack: string) {
    const fleet = await setUp('execution');
    const { sim } = fleet;
    sim.world.remove(`${stack}-web-1`);
    sim.world.failNext('up', new Fault(code, 'no'));
    const problems = await fleet.runPass();
    const runs = sim.deps.store.runs({ stack }).map(({ operation, outcome }) => `${operation} ${outcome}`);
    return { problems, runs, state: fleet.state() };
  }

  it('succeeds if it then restores that stack', async () => {
    expect(await failHeal('shop')).toEqual({
      problems: [],
      runs: expect.arrayContaining(['restore succeeded', 'heal failed']),
      state: 'succeeded',
    });
  });

  it('succeeds if it then restores that stack, also while a commit waits for its window', async () => {
    const { sim, runPass } = await setUp('execution');
    const stack = 'apiVersion: windlass/v1\nkind: Stack\nwindows: [{ deny: "* * * * *", duration: 1h }]\n';
    sim.source.push({ 'shop/compose.yaml': compose('web:1'), 'shop/stack.yaml': stack });
    sim.world.remove('shop-web-1');
    sim.world.failNext('up', new Fault(code, 'no'));
    expect(await runPass()).toEqual([]);
    expect(sim.deps.store.runs({ stack: 'shop', outcome: 'failed' })).toMatchObject([{ operation: 'heal' }]);
  });

  it.each([0, 60_000, 86_400_000])('fails after an earlier restore, with the clock set back by %i ms', async (ms) => {
    const { sim, runPass } = await setUp('execution');
    expect(await runPass()).toEqual([]);
    sim.clock.jump(sim.clock.nowMs() - ms);
    // The conditions then describe this commit, and not the heal.
    const stack = 'apiVersion: windlass/v1\nkind: Stack\nwindows: [{ deny: "* * * * *", duration: 1h }]\n';
    sim.source.push({ 'shop/compose.yaml': compose('web:1'), 'shop/stack.yaml': stack });
    sim.world.remove('shop-web-1');
    sim.world.failNext('up', new Fault(code, 'no'));
    expect(await runPass()).toEqual([code === 'COMPOSE_FAILED' ? 'shop Unhealthy' : 'shop Failed']);
  });

  it('fails if it only restores another stack', async () => {
    expect(await failHeal('blog')).toMatchObject({ problems: [expect.stringMatching(/^blog /)], state: 'succeeded' });
  });
});

it.each([
  { method: 'logError', problems: ['shop Failed'] },
  { method: 'logFailedRepair', problems: [] },
] as const)('lets a restore make up only for a failed repair: $method', async ({ method, problems }) => {
  const { runPass, state } = await setUp('execution');
  // The pass's first line of log is replaced with an error, which therefore precedes the restore.
  const spy = vi.spyOn(Reporter.prototype, 'log').mockImplementation(function () {
    spy.mockRestore();
    this[method]('shop', 'no');
  });
  expect(await runPass()).toEqual(problems);
  expect(state()).toBe('succeeded');
});

it('shows the hold, and no longer the failed deploy, once a restore has replaced that deploy', async () => {
  const { sim, runPass, image } = await setUp('execution');
  sim.source.push({ 'shop/compose.yaml': compose('web:1') });
  sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'));
  expect(await runPass()).toEqual([]);
  expect(sim.deps.store.runs({ stack: 'shop', outcome: 'failed' })).toMatchObject([{ operation: 'deploy' }]);
  expect(sim.deps.store.conditions('shop')).toContainEqual(expect.objectContaining({ type: 'Ready', reason: 'Held' }));
  expect(image('shop')).toBe('busybox:1');
});

describe('a claim', () => {
  it.each([{ hasLedger: true }, { hasLedger: false }])('outlasts a crash, a push and an apply: %o', async (cli) => {
    const { world, sim, start, crashBefore, apply, until, open, state, image } = await setUp('execution');
    await crashBefore('store.putRun');
    expect([state(), sim.deps.state.request.restores.ids()]).toEqual(['executing', []]);
    sim.source.push({ 'shop/compose.yaml': compose('web:1'), 'blog/compose.yaml': compose('web:1') });
    expect([...(await apply(cli)).held.keys()]).toEqual(['shop']);
    expect([image('shop'), image('blog')]).toEqual(['busybox:1', 'web:1']);
    await start();
    open();
    await until(() => state() === 'succeeded');
    expect(world.readMount('shop-web-1', '/data')).toBe('archived');
  });

  it('is not made while another process deploys the stack', async () => {
    const { sim, runRequests, ledger, state } = await setUp('execution');
    sim.deps.store.acquire(leaseName('shop'), 'apply', 1e9, sim.clock.nowMs());
    await runRequests();
    expect([state(), ledger.findClaim('back')]).toEqual(['scheduled', null]);
    sim.deps.store.release(leaseName('shop'), 'apply');
    await runRequests();
    expect(state()).toBe('succeeded');
  });

  it('that was never made leaves no plan that blocks a command without the ledger', async () => {
    const { sim, runRequests, ledger, rejectedAt, apply, image } = await setUp('execution');
    const crash = vi.spyOn(ledger, 'claim').mockImplementationOnce(() => {
      throw new Error('crashed');
    });
    await expect(runRequests()).rejects.toThrow('crashed');
    expect(sim.deps.state.request.intents.ids()).toEqual(['back']);
    rejectedAt.add(await sim.source.fetch());
    await runRequests();
    sim.source.push({ 'shop/compose.yaml': compose('web:1') });
    await apply({ hasLedger: false });
    expect([image('shop'), crash.mock.calls.length]).toEqual(['web:1', 1]);
  });
});

describe('while a restore is planned', () => {
  it('a commit to another stack is deployed, and the plan is still used', async () => {
    const { sim, start, until, open, state, image, ledger, blocked } = await setUp('planning');
    await start();
    const tip = sim.source.push({ ...FILES, 'blog/compose.yaml': compose('web:1') });
    await until(() => image('blog') === 'web:1');
    open();
    await until(() => state() === 'succeeded');
    expect([ledger.findClaim('back')?.tip, blocked.count]).toEqual([tip, 1]);
  });

  it('a commit to its own stack makes it plan again', async () => {
    const { sim, start, until, open, state, image, blocked } = await setUp('planning');
    await start();
    sim.source.push({ ...FILES, 'shop/compose.yaml': compose('web:1') });
    await until(() => image('shop') === 'web:1');
    open();
    await until(() => state() === 'succeeded');
    expect([image('shop'), blocked.count]).toEqual(['busybox:1', 2]);
  });

  it('a rejection keeps it from being claimed', async () => {
    const { sim, start, until, open, state, ledger, rejectedAt } = await setUp('planning');
    await start();
    const tip = sim.source.push({ ...FILES, 'README.md': 'rejected' });
    rejectedAt.add(tip);
    await until(() => ledger.acceptedTip() === tip);
    open();
    await until(() => state() === 'rejected');
    expect(ledger.findClaim('back')).toBeNull();
  });

  it('a shutdown keeps it from being claimed', async () => {
    const { sim, start, open, ledger } = await setUp('planning');
    const stopped = (await start()).stop();
    open();
    await sim.run(stopped);
    expect(ledger.findClaim('back')).toBeNull();
  });
});
