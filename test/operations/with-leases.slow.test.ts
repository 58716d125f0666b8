// Every operation stops changing things once its lease is taken over, and can be run again afterwards.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { openLedger } from '../../src/adapters/sqlite/ledger.ts';
import { encodeGroup } from '../../src/core/archive/manifest.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { recordManualRollback } from '../../src/operations/deploy/rollback.ts';
import { runHookManually } from '../../src/operations/lifecycle/run-hook.ts';
import { scaleStack } from '../../src/operations/lifecycle/scale.ts';
import { runLifecycleAction } from '../../src/operations/lifecycle/start-stop.ts';
import { uninstall } from '../../src/operations/lifecycle/uninstall.ts';
import { runRequests } from '../../src/operations/requests/run-requests.ts';
import { drill } from '../../src/operations/restore/drill/drill.ts';
import { LEASE_MS } from '../../src/state/stack-lease.ts';
import { never, RestoreWorld } from '../sim/restore-world.ts';

const { loadTrustSnapshot } = vi.hoisted(() => ({ loadTrustSnapshot: vi.fn() }));
vi.mock('../../src/operations/trust/trust-snapshot.ts', () => ({ loadTrustSnapshot }));

const COMPOSE = `services:
  web: { image: "windlass-test/busybox:1", volumes: ["data:/data", "logs:/logs"] }
volumes: { data: {}, logs: {} }
`;
const UPDATE = { 'stacks/shop/compose.yaml': COMPOSE.replace('busybox', 'web') };
const LOST = { code: 'LOCK_HELD', data: { lostLease: expect.any(String) } };

async function deployShop(): Promise<RestoreWorld> {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  world.sim.source.push({
    'stacks/shop/compose.yaml': COMPOSE,
    'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nhooks: { test: [{ job: check }] }\n',
    'stacks/shop/check.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo hi\n',
  });
  await apply(world);
  return world;
}

async function apply({ sim }: RestoreWorld): Promise<void> {
  expect((await sim.apply())?.failures).toEqual(new Map());
}

async function evaluateShop({ sim }: RestoreWorld) {
  const [evaluated] = await sim.evaluate();
  if (!evaluated || !('diff' in evaluated)) throw new Error('shop cannot be evaluated');
  return evaluated;
}

const archiveShop = (world: RestoreWorld) => world.archive('shop', { volumes: { data: 'archived', logs: '' } });
const uninstallShop = ({ sim, ctx }: RestoreWorld) =>
  sim.run(uninstall(ctx, sim.deps.store.applied('shop')!, 'cli', never));

/**
 * Gives all leases to another process during the first mutation that matches `call`. The returned function checks that
 * only history was written since, and releases that process's leases.
 */
function takeOverDuring({ sim, process }: RestoreWorld, call: RegExp): () => void {
  const { store, clock } = sim.deps;
  let taken: string[] = [];
  const laterCalls: string[] = [];
  process.onMutation = (name) => {
    if (taken.length > 0) laterCalls.push(name);
    else if (call.test(name)) {
      taken = store.leases().map((lease) => lease.name);
      for (const lease of taken) {
        store.breakLease(lease);
        store.acquire(lease, 'other', LEASE_MS, clock.nowMs());
      }
    }
  };
  return () => {
    expect(taken).not.toEqual([]);
    expect(laterCalls.filter((name) => name !== 'store.appendEvent' && name !== 'store.putRun')).toEqual([]);
    expect(store.leases()).toMatchObject(taken.map((name) => ({ name, owner: 'other' })));
    for (const name of taken) store.release(name, 'other');
  };
}

interface Operation {
  readonly prepare?: (world: RestoreWorld) => unknown;
  readonly run: (world: RestoreWorld) => Promise<unknown>;
}

const OPERATIONS: Record<string, Operation> = {
  deploy: { prepare: ({ sim }) => sim.source.push(UPDATE), run: apply },
  heal: { prepare: ({ sim }) => sim.run(sim.deps.engine.down('shop', never)), run: apply },
  rollback: {
    async prepare(world) {
      world.sim.source.push(UPDATE);
      await apply(world);
      await recordManualRollback(world.ctx, 'shop', (await evaluateShop(world)).snapshot, undefined);
    },
    run: apply,
  },
  scale: {
    prepare: ({ sim }) =>
      sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' }),
    run: async (world) => world.sim.run(scaleStack(world.ctx, await evaluateShop(world), new Map([['web', 2]]), never)),
  },
  start: {
    prepare: ({ sim, ctx }) => sim.run(runLifecycleAction(ctx, 'shop', 'stop', never)),
    run: ({ sim, ctx }) => sim.run(runLifecycleAction(ctx, 'shop', 'start', never)),
  },
  hook: {
    async run(world) {
      const { snapshot } = await evaluateShop(world);
      await world.sim.run(runHookManually(world.ctx, snapshot, 'shop', 'test', { signal: never }));
    },
  },
  backup: { run: ({ sim, ctx }) => sim.run(backup(ctx, 'shop', { signal: never })) },
  drill: { prepare: archiveShop, run: ({ sim, ctx }) => sim.run(drill(ctx, 'shop', { signal: never })) },
  uninstall: { run: uninstallShop },
};

describe('an operation that loses its lease', () => {
  it.each(Object.entries(OPERATIONS))('aborts and can be repeated: %s', async (_name, { prepare, run }) => {
    const world = await deployShop();
    await prepare?.(world);
    const expectNoLaterChange = takeOverDuring(world, /^(?!store)/);
    await expect(run(world)).rejects.toMatchObject(LOST);
    expectNoLaterChange();
    await run(world);
    expect(world.sim.deps.store.runs({ stack: 'shop', outcome: 'running' })).toEqual([]);
  });

  it('restarts the services of a backup if the lease expired without a new holder', async () => {
    const { sim, ctx, process, archives } = await deployShop();
    sim.deps.store.renew = () => {
      throw new Error('the disk is full');
    };
    process.onMutation = (name) => {
      if (/\.(stop|pause)$/.test(name)) sim.clock.jump(sim.clock.nowMs() + LEASE_MS);
    };
    await expect(sim.run(backup(ctx, 'shop', { signal: never }))).rejects.toMatchObject(LOST);
    expect((await sim.deps.engine.observe({ inspect: 'all' })).containers).toMatchObject([{ state: 'running' }]);
    expect(await archives.list()).toEqual([]);
  });
});

describe('a request that loses its lease', () => {
  async function interruptAndResume(world: RestoreWorld, request: object, call: RegExp): Promise<void> {
    const { sim } = world;
    const ledger = openLedger({ directory: sim.dir, fleet: 'f' });
    onTestFinished(() => ledger.close());
    const tip = await sim.source.fetch();
    const evaluation = {
      state: 'ready',
      reason: 'ready',
      detail: '',
      request,
      subject: 's',
      requester: null,
      approvals: [],
      nonces: ['n'],
    };
    loadTrustSnapshot.mockResolvedValue({
      requests: [{ id: 'r1', path: 'requests/r1.yaml', bytes: new Uint8Array(), evaluation }],
      misnamed: [],
      skippedCount: 0,
      presentIds: new Set(['r1']),
      objects: new Map(),
      chain: { effective: { sha256: 'p', bytes: new Uint8Array() } },
      ledger,
      tip,
    });
    const ctx = new OperationContext({
      ...sim.deps,
      trust: { deploy: 'none', anchor: {} as never, ledger, files: async () => ({}) },
    });
    const expectNoLaterChange = takeOverDuring(world, call);
    await sim.run(runRequests(ctx, tip, never));
    expect(ledger.snapshot('r1')).toMatchObject({ state: 'executing' });
    expectNoLaterChange();
    // The claim has consumed the approvals.
    evaluation.state = 'refused';
    await sim.run(runRequests(ctx, tip, never));
    expect(ledger.snapshot('r1')).toMatchObject({ state: 'succeeded' });
    expect(ledger.claims()).toHaveLength(1);
    expect(sim.deps.store.runs({ outcome: 'running' })).toEqual([]);
  }

  it.each([
    ['Restore', 'shop', /payloads\.write/],
    ['Restore', 'shop', /\.up$/],
    ['Clone', 'copy', /payloads\.write/],
    ['Move', 'copy', /\.up$/],
    ['Move', 'copy', /\.down$/],
  ])('is resumed instead of rolled back: %s to %s during %s', async (kind, target, call) => {
    const world = await deployShop();
    await interruptAndResume(world, { kind, stack: 'shop', target, archive: await archiveShop(world) }, call);
    expect(world.readMount(`${target}-web-1`, '/data')).toBe('archived');
  });

  it('resumes a recovery', async () => {
    const world = await deployShop();
    const members = [{ stack: 'shop', archive: await archiveShop(world) }];
    const { bytes } = encodeGroup({
      format: 'windlass-group',
      version: 1,
      madeAtMs: world.sim.clock.nowMs(),
      group: 'all',
      members,
      edges: [],
      windlass: '0.0.0',
    });
    const archive = await world.archives.putManifest(bytes, 'signed\n');
    await interruptAndResume(world, { kind: 'Recover', stacks: ['shop'], archive }, /payloads\.write/);
    expect(world.readMount('shop-web-1', '/data')).toBe('archived');
  });

  it('stops a purge before the next volume, and removes each volume once', async () => {
    const world = await deployShop();
    await uninstallShop(world);
    await interruptAndResume(world, { kind: 'Purge', stack: 'shop', volumes: 'all' }, /removeVolume/);
    expect(world.process.callLog.filter((name) => name === 'payloads.removeVolume')).toHaveLength(2);
    expect([...world.sim.world.engine.volumes.keys()]).toEqual([]);
  });
});
