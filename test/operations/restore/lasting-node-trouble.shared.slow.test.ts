// Tests on the simulator that a request ends although its node is gone for good, or its stack cannot start anywhere.

import { describe, expect, it } from 'vitest';
import { previewPrune, pruneStacks } from '../../../src/app/deployments/prune.ts';
import { getNodeName } from '../../../src/core/state/stack-id.ts';
import { describeStackWait } from '../../../src/operations/guards/blocking-states.ts';
import { findBlocker } from '../../../src/operations/guards/find-blocker.ts';
import { abandonNewStacks } from '../../../src/operations/lifecycle/abandon.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { isInInventory, listInventory } from '../../../src/state/inventory.ts';
import type { RequestOperation } from '../../../src/state/records/request-intent.ts';
import type { RestorePhase } from '../../../src/state/records/restore.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { CrashingProcess, faultOf, never } from '../../sim/restore-world.ts';
import { backUp, Fleet, MOVE } from './move-to-node-fixture.ts';

/** Runs the request until its restore has reached the phase, cuts the node off, and takes it out of the settings. */
async function loseNodeAt(fleet: Fleet, work: RequestOperation, node: string, phase: RestorePhase): Promise<void> {
  const { world } = fleet;
  const cutOff = (): void => {
    if (listUnfinishedRestores(world.ctx.deps).some((restore) => restore.phase === phase))
      fleet.engine(node).setReachable(false);
  };
  await faultOf(fleet.run(work, undefined, cutOff));
  world.sim.otherWorlds.delete(node);
}

describe.each(['vault', 'booted', 'switched'] as const)('a node that dies when a restore is %s', (phase) => {
  it.each([
    ['restore', 'shop@a', { kind: 'Restore', stack: 'shop@a', safety: 'none' }],
    ['recovery', 'shop@a', { kind: 'Recover', stacks: ['shop@a'], safety: 'none' }],
    ['recovery on another node', 'shop@b', { kind: 'Recover', stacks: ['shop@a'], node: 'b' }],
    ['clone', 'copy@b', { kind: 'Clone', stack: 'shop@a', target: 'copy@b' }],
  ])('can be given up during a %s', async (_name, target, request) => {
    const fleet = await Fleet.deploy();
    const { world } = fleet;
    const node = getNodeName(target);
    const work = await fleet.plan({ ...request, archive: await backUp(fleet) });
    await loseNodeAt(fleet, work, node, phase);
    expect((await faultOf(fleet.run(work))).code).toMatch(/^(NODE_UNKNOWN|RESTORE_FAILED)$/);
    const { ctx, sim } = world;
    const { state } = ctx.deps;
    abandonNewStacks(ctx);
    if (isInInventory(ctx.deps, target)) {
      expect(describeStackWait(ctx.deps, target)).toContain(`\`windlass prune ${target}\``);
      sim.source.push({ 'stacks/shop': null });
      await sim.run(acceptRevision(ctx.deps, await sim.source.fetch()));
      const { prunePlan } = await sim.run(previewPrune(ctx, [target]));
      expect((await sim.run(pruneStacks(ctx, prunePlan.digest, never, never, [target]))).failures.size).toBe(0);
    }
    expect(listInventory(ctx.deps).filter(({ stack }) => getNodeName(stack) === node)).toEqual([]);
    expect(listUnfinishedRestores(ctx.deps)).toEqual([]);
    expect(state.request.switchLocks.list()).toEqual([]);
    expect(state.request.recoveries.list().filter(({ endedAtMs }) => endedAtMs === 0)).toEqual([]);
  });
});

it.each([
  ['holds a stack whose given-up restore has replaced a secret, and says how to get that back', true],
  ['does not hold a stack whose restore was given up before it changed anything', false],
])('%s', async (_name, hasNewSecret) => {
  const fleet = await Fleet.deploy();
  const { world } = fleet;
  const archive = await backUp(fleet);
  if (hasNewSecret) world.secrets.set('stack/shop@a PASSWORD', 'changed since the backup');
  const work = await fleet.plan({ kind: 'Restore', stack: 'shop@a', safety: 'none', archive });
  // The controller goes down with the node, so no rollback puts the secret back.
  const process = new CrashingProcess();
  const crash = (): void => {
    process.hasCrashed = listUnfinishedRestores(world.sim.deps).some(({ phase }) => phase === 'vault');
  };
  await fleet.run(work, process, crash).catch(() => {});
  world.sim.otherWorlds.delete('a');
  await faultOf(fleet.run(work));
  const { ctx, sim } = world;
  sim.source.push({ 'stacks/shop': null });
  await sim.run(acceptRevision(ctx.deps, await sim.source.fetch()));
  const { prunePlan } = await sim.run(previewPrune(ctx, ['shop@a']));
  await sim.run(pruneStacks(ctx, prunePlan.digest, never, never, ['shop@a']));
  expect(ctx.deps.store.holds('shop@a').map(({ because }) => because)).toEqual(hasNewSecret ? ['unrestored'] : []);
  const [run] = ctx.deps.store.runs({ stack: 'shop@a', operations: ['uninstall'] });
  expect(run!.message.includes('windlass vault get PASSWORD.replaced-')).toBe(hasNewSecret);
});

it('completes a move whose old node is removed after its archive', async () => {
  const fleet = await Fleet.deploy();
  const work = await fleet.plan();
  await loseNodeAt(fleet, work, 'a', 'vault');
  await fleet.run(work);
  fleet.expectOnlyOn('b');
});

describe.each([{ kind: 'unhealthy' }, { kind: 'refuse', message: 'no such device' }] as const)(
  'a stack that is broken wherever it runs ($kind)',
  (behaviour) => {
    it.each([
      ['node', MOVE],
      ['name', { kind: 'Move', stack: 'shop@a', target: 'store@a' }],
    ])('is free for a fix after its move to another %s has failed', async (_name, request) => {
      const fleet = await Fleet.deploy();
      const work = await fleet.plan(request);
      for (const node of ['a', 'b'])
        for (const service of ['shop/db', 'store/db']) fleet.engine(node).setBehaviour(service, behaviour);
      expect((await faultOf(fleet.run(work))).code).toBe(
        behaviour.kind === 'refuse' ? 'ENGINE_REFUSED' : 'SERVICE_UNHEALTHY',
      );
      const { deps } = fleet.world.ctx;
      expect(findBlocker(deps, 'deploy', { stack: 'shop@a' })).toBeNull();
      expect(deps.store.holds('shop@a')).toEqual([]);
      expect(deps.state.stack.quiesced.get('shop@a')).toBeNull();
      expect(fleet.engine('a').container('shop-db-1').resources.restart).toBe('always');
      expect(fleet.engine('b').containersOf('shop')).toEqual([]);
      expect(fleet.mostWriters).toBe(1);
    });
  },
);
