// Tests moves, clones and recoveries between nodes on the simulator. Only one copy may ever write, and no write is lost.

import { describe, expect, it } from 'vitest';
import { liftHolds, resumeStack } from '../../../src/app/stacks/holds.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { isBackupDue } from '../../../src/operations/backup/backup-schedule.ts';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { findReplacement } from '../../../src/operations/guards/blocking-states.ts';
import { listReplacements, stopReplacedCopies } from '../../../src/operations/lifecycle/replaced-copies.ts';
import { runLifecycleAction } from '../../../src/operations/lifecycle/start-stop.ts';
import { giveUpMove } from '../../../src/operations/restore/clone/give-up-move.ts';
import { storeStorageUpdate } from '../../../src/operations/storage/track-storage.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { faultOf, never } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { backUp, breakTarget, COMPOSE, declare, Fleet, loseNode, MOVE, STACK } from './move-to-node-fixture.ts';

const ON_NEW_VOLUME = COMPOSE.replace('[data:', '[new:').replace('{ data:', '{ new:');

it.each(
  sweep(
    [
      ['a move to another node', 'shop@b', declare('b', ON_NEW_VOLUME), async () => MOVE],
      [
        'a rename',
        'store@a',
        { 'stacks/shop/compose.yaml': ON_NEW_VOLUME, 'stacks/shop/stack.yaml': `${STACK}node: a\nname: store\n` },
        async () => ({ kind: 'Move', stack: 'shop@a', target: 'store@a' }),
      ],
      [
        'a recovery on another node',
        'shop@b',
        declare('b', ON_NEW_VOLUME),
        async (fleet: Fleet) => ({ kind: 'Recover', stacks: ['shop@a'], archive: await backUp(fleet), node: 'b' }),
      ],
    ],
    everyNth(3),
  ),
)('still names the data that was left behind after %s', async (_, target, files, buildRequest) => {
  const fleet = await Fleet.deploy();
  const { world } = fleet;
  const listNamed = (stack: string) => world.ctx.deps.state.stack.storage.get(stack)?.leftBehind;
  const named = [{ location: { node: 'a', name: 'shop_data' } }];
  await fleet.push(declare('a', ON_NEW_VOLUME));
  expect(await windlass(world.sim, ['apply', 'shop@a', '--yes', '--without-data'])).toMatchObject({ code: 0 });
  expect(listNamed('shop@a')).toMatchObject(named);
  await fleet.run(await fleet.plan(await buildRequest(fleet)));
  await fleet.push(files);
  await fleet.apply();
  const node = world.ctx.forStack(target);
  const snapshot = await world.ctx.reader.read(await world.sim.source.fetch());
  const [evaluated] = await node.revisions.evaluate([target], snapshot, await node.observer.observe('all'));
  expect(evaluated).toMatchObject({ kind: 'evaluated' });
  storeStorageUpdate(node.deps, evaluated);
  expect(listNamed(target)).toMatchObject(named);
});

describe('a move to another node', () => {
  it('reports no vanished data', async () => {
    const fleet = await Fleet.deploy();
    const { sim } = fleet.world;
    await fleet.run(await fleet.plan());
    await windlass(sim, ['apply', '--yes']);
    await fleet.push(declare('b'));
    for (const line of ['apply --yes', 'stack stop shop@b', 'stack start shop@b'])
      expect(await windlass(sim, line.split(' '))).toMatchObject({ code: 0 });
    fleet.expectOnlyOn('b');
    expect(sim.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === 'DataVanished')).toEqual([]);
  });

  it('brings the data, secrets and schedule, and keeps the old copy down until git follows', async () => {
    const fleet = await Fleet.deploy();
    const { world } = fleet;
    world.secrets.set('stack/shop@a UNUSED', 'x');
    await fleet.run(await fleet.plan());
    fleet.expectOnlyOn('b');
    expect(fleet.rows.some((row) => row.startsWith('b'))).toBe(true);
    expect(world.secrets.get('stack/shop@b PASSWORD')).toBe(world.secrets.get('stack/shop@a PASSWORD'));
    expect(fleet.engine('a').containersOf('shop')).toEqual([]);
    expect(fleet.engine('a').engine.volumes.has('shop_data')).toBe(true);
    expect(findReplacement(world.ctx.deps, 'shop@a')).toBe('shop@b');
    expect(() => liftHolds(world.ctx, 'shop@a')).toThrow(expect.objectContaining({ code: 'USAGE' }));
    await isBackupDue(world.ctx, await world.ctx.reader.read(await world.sim.source.fetch()), 'shop@b');
    expect(world.ctx.deps.state.stack.backupSchedules.get('shop@b')?.schedule).toBe('0 3 * * *');

    const [{ id }] = fleet.engine('b').containersOf('shop') as [never];
    await fleet.push(declare('b'));
    await fleet.apply();
    expect(fleet.engine('b').containersOf('shop')).toMatchObject([{ id, state: 'running' }]);
    expect(world.ctx.deps.store.holds('shop@b')).toEqual([]);
    expect(world.ctx.deps.store.applied('shop@b')).toMatchObject({ prune: true });
  });

  it('marks the old copy on its engine, so that a controller without state holds it until it is resumed', async () => {
    const fleet = await Fleet.deploy();
    await fleet.run(await fleet.plan());
    const { ctx, sim } = fleet.world;
    for (const stack of ['shop@a', 'shop@b']) ctx.deps.state.clearStack(stack, 'purge');
    ctx.deps.state.stack.retiredMarks.delete('shop@a');
    expect(findReplacement(ctx.deps, 'shop@a')).toBeNull();
    const node = ctx.forNode('a');
    const [snapshot, index] = [await ctx.reader.read(await sim.source.fetch()), await node.observer.observe('all')];
    await node.revisions.evaluate(['shop@a'], snapshot, index);
    expect(findReplacement(ctx.deps, 'shop@a')).toBe('shop@b');

    liftHolds(ctx, 'shop@a');
    await stopReplacedCopies(node, index, never);
    await node.revisions.evaluate(['shop@a'], snapshot, index);
    expect(findReplacement(ctx.deps, 'shop@a')).toBeNull();
    expect([...fleet.engine('a').engine.volumes.keys()]).toEqual(['shop_data']);
  });

  it('recreates nothing if the commit comes before the request', async () => {
    const fleet = await Fleet.deploy();
    await fleet.push(declare('b'));
    await fleet.run(await fleet.plan());
    const [{ id }] = fleet.engine('b').containersOf('shop') as [never];
    await fleet.apply();
    expect(fleet.engine('b').containersOf('shop')).toMatchObject([{ id }]);
    fleet.expectOnlyOn('b');
  });

  it.each(
    sweep(
      [
        { isReverted: false, isCommitFirst: false, holds: ['restored'] },
        { isReverted: false, isCommitFirst: true, holds: ['restored'] },
        { isReverted: true, isCommitFirst: false, holds: [] },
        { isReverted: true, isCommitFirst: true, holds: [] },
      ],
      everyNth(3),
    ),
  )('holds the new copy only if a rollback is in force: %j', async ({ isReverted, isCommitFirst, holds }) => {
    const fleet = await Fleet.deploy();
    const { sim, ctx } = fleet.world;
    const rejected = COMPOSE.replace('$PASSWORD', '$PASSWORD, RELEASE: "2"');
    const readSnapshot = async () => ctx.reader.read(await sim.source.fetch());
    await fleet.push(declare('a', rejected));
    await fleet.apply();
    await sim.run(recordManualRollback(ctx.forNode('a'), 'shop@a', await readSnapshot(), undefined));
    await fleet.apply();
    const compose = isReverted ? COMPOSE : rejected;
    await fleet.push(declare('a', compose));
    await fleet.apply();

    if (isCommitFirst) await fleet.push(declare('b', compose));
    await fleet.run(await fleet.plan());
    expect(fleet.world.ctx.deps.store.holds('shop@b').map(({ because }) => because)).toEqual(holds);
    fleet.expectOnlyOn('b');
  });

  it('names the move when git changes the node of a stack with secrets', async () => {
    const fleet = await Fleet.deploy();
    await fleet.push(declare('b'));
    const { ctx, sim } = fleet.world;
    const snapshot = await ctx.reader.read(await sim.source.fetch());
    const node = ctx.forNode('b');
    expect(await node.revisions.evaluate(['shop@b'], snapshot, await node.observer.observe('all'))).toMatchObject([
      { fault: { code: 'VAULT_SECRET_MISSING', message: expect.stringContaining('request move shop@a --node b') } },
    ]);
  });

  it('goes back to a purged node, which then counts as current', async () => {
    const fleet = await Fleet.deploy();
    const { world } = fleet;
    await fleet.run(await fleet.plan());
    const back = { kind: 'Move', stack: 'shop@b', node: 'a' };
    expect(await fleet.tryPlan(back)).toMatchObject({ kind: 'wait' });
    await fleet.run(await fleet.plan({ kind: 'Purge', stack: 'shop@a', volumes: 'all' }), undefined, undefined, 'q2');
    await fleet.run(await fleet.plan(back), undefined, undefined, 'q3');
    fleet.expectOnlyOn('a');
    expect([...listReplacements(world.ctx.deps)]).toEqual([['shop@b', 'shop@a']]);
  });

  it('restarts the source when the operator gives up a move to a removed node', async () => {
    const fleet = await Fleet.deploy();
    const { world } = fleet;
    const work = await fleet.plan();
    world.ctx.deps.state.request.intents.put('q1', work);
    const loseTarget = (): void => {
      if (world.ctx.deps.state.request.restores.get('q1-shop@b')) fleet.engine('b').setReachable(false);
    };
    expect(await faultOf(fleet.run(work, undefined, loseTarget))).toMatchObject({ code: 'ENGINE_UNREACHABLE' });
    expect(await faultOf(resumeStack(world.ctx, { stack: 'shop@a' }))).toMatchObject({ code: 'LOCK_HELD' });
    expect(fleet.listRunning()).toEqual([]);

    expect(giveUpMove({ deps: world.ctx.deps, nodeNames: ['local', 'a'] }, 'shop@a')).toBe(true);
    expect(await faultOf(fleet.run(work))).toMatchObject({ code: 'NODE_UNKNOWN' });
    fleet.expectOnlyOn('a');
    expect([...listReplacements(world.ctx.deps)]).toEqual([['shop@b', 'shop@a']]);
  });

  it('copies an image that only the source has, and leaves a tag on the target alone', async () => {
    const fleet = await Fleet.deploy();
    const { imageId } = fleet.engine('a').container('shop-db-1').spec;
    const other = fleet.engine('b').moveTag('windlass-test/busybox:1', 'other');
    fleet.engine('b').engine.images.delete(imageId);
    await fleet.run(await fleet.plan());
    expect(fleet.engine('b').container('shop-db-1').spec.imageId).toBe(imageId);
    expect(fleet.engine('b').engine.imageId('windlass-test/busybox:1')).toBe(other);
  });

  it('keeps a stopped stack stopped', async () => {
    const fleet = await Fleet.deploy();
    await fleet.world.sim.run(runLifecycleAction(fleet.world.ctx, 'shop@a', 'stop', never));
    await fleet.run(await fleet.plan());
    expect(fleet.listRunning()).toEqual([]);
    expect(fleet.world.ctx.deps.store.holds('shop@b')).toMatchObject([{ kind: 'stopped' }]);
  });

  it('waits for a taken volume, an unreachable node and an unknown one', async () => {
    const fleet = await Fleet.deploy();
    expect(await fleet.tryPlan({ ...MOVE, node: 'c' })).toMatchObject({ kind: 'wait' });
    fleet.engine('b').engine.addVolume('shop_data', {});
    expect(await fleet.tryPlan(MOVE)).toMatchObject({ kind: 'wait', why: expect.stringContaining('shop_data') });
    fleet.engine('b').setReachable(false);
    expect(await fleet.tryPlan(MOVE)).toMatchObject({ kind: 'wait', code: 'ENGINE_UNREACHABLE' });
    fleet.expectOnlyOn('a');
  });

  it('gives the source what a failed target has written', async () => {
    const fleet = await Fleet.deploy();
    breakTarget(fleet);
    await faultOf(fleet.run(await fleet.plan()));
    expect(fleet.rows.some((row) => row.startsWith('b'))).toBe(true);
    fleet.expectOnlyOn('a');
    expect([...fleet.engine('b').engine.volumes.keys()]).toEqual(['shop_data_undone_g1']);
    expect(fleet.world.ctx.deps.store.holds('shop@a')).toEqual([]);
    expect(await fleet.tryPlan(MOVE)).toMatchObject({ kind: 'plan' });
  });

  it('restarts the same containers, with their restart policy, if the target never starts', async () => {
    const fleet = await Fleet.deploy();
    const { id } = fleet.engine('a').container('shop-db-1');
    fleet.engine('b').setBehaviour('shop/db', { kind: 'refuse', message: 'no such device' });
    await faultOf(fleet.run(await fleet.plan()));
    fleet.expectOnlyOn('a');
    fleet.engine('a').stop(id);
    fleet.reboot('a');
    fleet.expectOnlyOn('a');
  });
});

describe('a clone on another node', () => {
  it('keeps its name, and leaves the original running', async () => {
    const fleet = await Fleet.deploy();
    const work = await fleet.plan({ kind: 'Clone', stack: 'shop@a', target: 'shop', node: 'b' });
    await fleet.run(work);
    expect(fleet.listRunning()).toEqual(['a', 'b']);
    expect(fleet.readRows('b')[0]).toBe('a0');
    expect(findReplacement(fleet.world.ctx.deps, 'shop@a')).toBeNull();
  });
});

describe('a restore onto another node', () => {
  it('starts a copy, and never replaces a stack that the request does not name', async () => {
    const fleet = await Fleet.deploy();
    const request = { kind: 'Restore', stack: 'shop@a', node: 'b', archive: await backUp(fleet) };
    await fleet.run(await fleet.plan(request));
    expect([fleet.listRunning(), fleet.readRows('b')[0]]).toEqual([['a', 'b'], 'a0']);
    expect(findReplacement(fleet.world.ctx.deps, 'shop@a')).toBeNull();
    expect(await fleet.tryPlan(request)).toMatchObject({ kind: 'wait' });
  });

  it('does not start the old copy of a moved stack', async () => {
    const fleet = await Fleet.deploy();
    const archive = await backUp(fleet);
    await fleet.run(await fleet.plan());
    const restore = { kind: 'Restore', stack: 'shop@a', archive };
    const recover = { kind: 'Recover', stacks: ['shop@a'], archive };
    for (const request of [restore, recover, { ...recover, node: 'local' }])
      expect(await fleet.tryPlan(request)).toMatchObject({ kind: 'wait', why: expect.stringContaining('shop@b') });
    expect(await fleet.tryPlan({ ...restore, target: 'shop@b' })).toMatchObject({ kind: 'plan' });
  });
});

describe('a recovery onto another node', () => {
  it('replaces a dead node, and stops the old copy for good when it returns', async () => {
    const { fleet, work } = await loseNode();
    await fleet.run(work);
    expect(fleet.readRows('b')[0]).toBe('a0');
    const { ctx } = fleet.world;
    expect(ctx.deps.store.applied('shop@a')).toBeNull();

    fleet.engine('a').setReachable(true);
    const node = ctx.forNode('a');
    const stopOld = async () =>
      fleet.world.sim.run(stopReplacedCopies(node, await node.observer.observe('known'), never));
    expect(await stopOld()).toEqual(['shop@a']);
    fleet.reboot('a');
    expect(fleet.listRunning()).toEqual(['b']);
    expect(fleet.readRows('a')[0]).toBe('a0');
    expect(await stopOld()).toEqual([]);
  });

  it('takes each stack from its own archive, also onto the local node', async () => {
    const fleet = await Fleet.deploy();
    const { world } = fleet;
    await fleet.push({ 'stacks/wiki/compose.yaml': COMPOSE, 'stacks/wiki/stack.yaml': `${STACK}node: a\n` });
    await world.sim.apply();
    world.node('a').data.set('wiki_data', 'pages');
    const stacks = ['shop@a', 'wiki@a'];
    const archives: string[] = [];
    for (const stack of stacks)
      archives.push((await world.sim.run(backup(world.ctx, stack, { signal: never }))).archive);
    fleet.engine('a').setReachable(false);
    const [archive, ...moreArchives] = archives;
    await fleet.run(await fleet.plan({ kind: 'Recover', stacks, archive, moreArchives, node: 'local' }));
    expect([fleet.readRows('local'), world.readMount('wiki-db-1', '/data')]).toEqual([['a0'], 'pages']);
    expect(Object.fromEntries(listReplacements(world.ctx.deps))).toEqual({ 'shop@a': 'shop', 'wiki@a': 'wiki' });
  });

  it('leaves the old copy in charge if the recovery fails', async () => {
    const { fleet, work } = await loseNode();
    breakTarget(fleet);
    expect(await faultOf(fleet.run(work))).toMatchObject({ code: 'RESTORE_FAILED' });
    expect(fleet.world.ctx.deps.store.holds('shop@a')).toEqual([]);
    expect(fleet.world.ctx.deps.store.applied('shop@a')).not.toBeNull();
  });
});
