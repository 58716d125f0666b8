// Tests on the simulator that a restore puts the data under its declared names, and that no container sees a mixture.

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { deploy } from '../../../src/operations/deploy/deploy.ts';
import { withLeases } from '../../../src/operations/guards/with-leases.ts';
import { planPurge } from '../../../src/operations/requests/purge.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import { faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import {
  addUnmanaged,
  apply,
  deployShop,
  expectEnd,
  expectNoUserOfMixture,
  failDeploy,
  getRecord,
  listUsers,
  NEW,
  OLD,
  plan,
  READER,
  RUNNING,
  readDeclared,
  readFile,
  resume,
  run,
  SHOP,
  tryPlan,
  volumes,
} from './switch-fixture.ts';

/** Crashes a restore while the volume is restored and the folder is not. */
async function crashHalfway(world: RestoreWorld, archive: string): Promise<void> {
  const planned = await plan(world, { archive });
  world.restart();
  world.process.onMutation = (name) => {
    if (world.data.get('shop_data') === 'archived data' && name === 'payloads.clearData')
      world.process.crashBefore = name;
  };
  await expect(run(world, planned)).rejects.toThrow();
  world.restart();
  expect(readDeclared(world)).toEqual(['archived data', 'damaged conf', 'media', 'thumbs']);
}

describe.each(['rename', 'copy', 'refused'] as const)('a switch on a host whose method is %s', (method) => {
  it('keeps the names, brings every user back and retains the old data for a week', async () => {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.process.onMutation = () => expectNoUserOfMixture(world);
    await run(world, planned);
    expectEnd(world, 'done');
    const retained = join(world.sim.dir, 'stacks/shop/retained/generation-1/stacks/shop/conf');
    expect(readFile(join(retained, 'content'))).toBe('damaged conf');
    expect(existsSync(join(world.sim.dir, 'stacks/shop/tree/.generation-1'))).toBe(false);
    expect(await removeExpiredData(world.ctx, never)).toEqual([]);
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    const { engine } = world.sim.deps;
    const observed = await engine.observe({ inspect: 'known' });
    const user = observed.containers.find(({ mounts }) => mounts.length > 0)!;
    const reader = { ...user, mounts: [{ ...user.mounts[0]!, source: retained }] };
    // The first listing misses a container that mounts the folder.
    vi.spyOn(engine, 'observe')
      .mockResolvedValueOnce(observed)
      .mockResolvedValueOnce({ ...observed, containers: [reader] });
    expect(await removeExpiredData(world.ctx, never)).toEqual(['shop_data_before_g1']);
    expect(await removeExpiredData(world.ctx, never)).toEqual([retained]);
    expect([volumes(world), existsSync(retained), readDeclared(world)]).toEqual([['shop_data'], false, NEW]);
  });

  it('puts the old data back if the deploy fails', async () => {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.process.onMutation = () => expectNoUserOfMixture(world);
    failDeploy(world);
    expect((await faultOf(run(world, planned))).code).toBe('COMPOSE_FAILED');
    expectEnd(world, 'failed');
  });

  it('sets aside what the restored version wrote if the deploy fails after starting it', async () => {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.process.onMutation = (name) => {
      if (name !== 'store.putApplied' || getRecord(world)?.phase !== 'switched') return;
      expect(listUsers(world)).toEqual(['by-hand exited no', 'reader-app-1 exited no', 'shop-web-1 running always']);
      world.data.set('shop_data', 'migrated');
      world.process.onMutation = (next) => {
        if (/^payloads\.(clear|rename|copy)Data$/.test(next)) expectNoUserOfMixture(world);
      };
      throw new Fault('COMPOSE_FAILED', 'no');
    };
    expect((await faultOf(run(world, planned))).code).toBe('COMPOSE_FAILED');
    expectEnd(world, 'failed', 'migrated');
  });
});

it('rolls back completely if the volume refuses all writes', async () => {
  const { world, archive } = await deployShop('copy');
  world.mover.readOnly.add('shop_data');
  expect((await faultOf(run(world, await plan(world, { archive })))).code).toBe('PAYLOAD_FAILED');
  expectEnd(world, 'failed');
});

it('is rolled back by the controller soon after an engine outage, with no heal in between', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  const controller = new Controller({ deps: world.sim.deps, pollMs: null, intervalMs: 1e9, log: () => {} });
  await world.sim.run(controller.start());
  try {
    world.process.onMutation = () => {
      if (world.data.get('shop_data') !== 'archived data') return;
      world.process.onMutation = () => expectNoUserOfMixture(world);
      world.sim.world.setReachable(false);
      throw new Fault('ENGINE_UNREACHABLE', 'the engine is restarting');
    };
    expect((await faultOf(run(world, planned))).code).toBe('RESTORE_FAILED');
    world.sim.world.setReachable(true);
    for (let second = 0; second < 120 && getRecord(world)?.phase === 'back'; second++)
      await world.sim.run(world.sim.clock.sleep(1_000));
    expectEnd(world, 'failed');
  } finally {
    await world.sim.run(controller.stop());
  }
});

describe('after a crash in the middle of a switch', () => {
  it('neither heals nor backs up nor newly deploys a stack that uses the data', async () => {
    const { world, archive } = await deployShop();
    await crashHalfway(world, archive);
    expect((await faultOf(withLeases(world.ctx.deps, ['reader'], { signal: never }, async () => {}))).code).toBe(
      'LOCK_HELD',
    );
    expect((await faultOf(backup(world.ctx, 'shop', { signal: never }))).code).toBe('LOCK_HELD');
    world.sim.source.push({ 'stacks/reader/compose.yaml': null, 'stacks/late/compose.yaml': READER });
    expect((await faultOf(world.sim.apply())).code).toBe('LOCK_HELD');
    const stacks = (await world.sim.evaluate()).filter(({ name }) => name === 'late');
    const outcome = await world.sim.run(deploy({ ctx: world.ctx, stacks, layers: [['late']], trigger: 'test' }));
    expect(outcome.failures.get('late')?.code).toBe('LOCK_HELD');
    expectNoUserOfMixture(world);
  });

  it('rolls back if a user was started by hand', async () => {
    const { world, archive } = await deployShop();
    await crashHalfway(world, archive);
    world.sim.world.start('by-hand');
    expect((await faultOf(resume(world))).code).toBe('RESTORE_FAILED');
    expectEnd(world, 'failed', 'archived data');
  });

  it('keeps the live data if the retained volume was deleted', async () => {
    const { world, archive } = await deployShop();
    await crashHalfway(world, archive);
    world.sim.world.engine.removeVolume('shop_data_before_g1');
    failDeploy(world);
    expect((await faultOf(resume(world))).code).toBe('RESTORE_FAILED');
    expect([getRecord(world)?.phase, world.data.get('shop_data')]).toEqual(['back', 'archived data']);
  });
});

describe('the other users of the data', () => {
  it('return to the state that they had', async () => {
    const { world, archive } = await deployShop();
    addUnmanaged(world, 'idle');
    world.sim.world.stop('idle');
    world.sim.world.pause('by-hand');
    await run(world, await plan(world, { archive }));
    expect(listUsers(world)).toEqual(['by-hand paused on-failure:3', 'idle exited on-failure:3', ...RUNNING.slice(1)]);
  });

  it('make the request wait if stopping would remove them', async () => {
    const { world, archive } = await deployShop();
    addUnmanaged(world, 'temporary', { autoRemove: true });
    expect(await tryPlan(world, { archive })).toMatchObject({
      kind: 'wait',
      why: expect.stringContaining('temporary'),
    });
  });

  it('finish their running operation first', async () => {
    const { world, archive } = await deployShop();
    const planned = await plan(world, { archive });
    const seen = withLeases(world.ctx.deps, ['reader'], { signal: never }, async () => {
      await world.sim.clock.sleep(60_000);
      return [readDeclared(world), listUsers(world)];
    });
    await run(world, planned);
    expect(await seen).toEqual([OLD, RUNNING]);
    expectEnd(world, 'done');
  });
});

it('restarts an own container that has an anonymous volume, with its restart policy', async () => {
  const { world, archive } = await deployShop();
  const { id, spec } = world.sim.world.container('shop-web-1');
  const { name } = world.sim.world.engine.addVolume('a'.repeat(64), {});
  Object.assign(spec, { mounts: [...spec.mounts, { kind: 'volume', name, source: '', destination: '/cache' }] });
  await run(world, await plan(world, { archive }));
  expect([world.sim.world.container('shop-web-1').id, listUsers(world), readDeclared(world)]).toEqual([
    id,
    RUNNING,
    NEW,
  ]);
});

describe('a stack on generation names', () => {
  /** A host without exact access leaves the data where it was staged, as earlier versions always did. */
  async function restoreToGeneration() {
    const { world, archive } = await deployShop('none', { isShared: false });
    await run(world, await plan(world, { archive }));
    const { generations } = world.sim.deps.state.stack;
    const { declared: _declared, ...earlier } = generations.get('shop')!;
    generations.put('shop', earlier);
    expect(earlier.volumes).toEqual({ data: 'shop_data_g1' });
    world.data.set('shop_data_g1', 'written since');
    world.mover.method = 'rename';
    return { world, archive };
  }
  const getMounted = (world: RestoreWorld) =>
    world.sim.world.container('shop-web-1').spec.mounts.find(({ name }) => name)?.name;

  it('keeps them through a deploy, and returns to the declared names at its next restore', async () => {
    const { world, archive } = await restoreToGeneration();
    await apply(world, { 'stacks/shop/compose.yaml': SHOP.replace('busybox:1', 'web:1') });
    expect(world.readMount('shop-web-1', '/data')).toBe('written since');
    await run(world, await plan(world, { archive }), 'r2');
    expect([getMounted(world), readDeclared(world)]).toEqual(['shop_data', NEW]);
    expect(world.sim.deps.state.stack.generations.get('shop')).toBeNull();
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    await removeExpiredData(world.ctx, never);
    expect([volumes(world), readDeclared(world)]).toEqual([['shop_data'], NEW]);
  });

  it('stays on them if that restore fails', async () => {
    const { world, archive } = await restoreToGeneration();
    const planned = await plan(world, { archive });
    failDeploy(world);
    await faultOf(run(world, planned, 'r2'));
    expect([getMounted(world), world.data.get('shop_data_g1'), readDeclared(world)]).toEqual([
      'shop_data_g1',
      'written since',
      OLD,
    ]);
  });

  it('does not go back to them when its containers and restore records are gone', async () => {
    const { world, archive } = await restoreToGeneration();
    await run(world, await plan(world, { archive }), 'r2');
    const { request, volume } = world.sim.deps.state;
    for (const repository of [request.restores, volume.retained])
      for (const id of repository.entries().keys()) repository.delete(id);
    world.sim.world.remove('shop-web-1');
    await world.sim.apply();
    expect(getMounted(world)).toBe('shop_data');
  });

  it('makes a restore wait for another user of the generation', async () => {
    const { world, archive } = await restoreToGeneration();
    addUnmanaged(world, 'by-hand', { volume: 'shop_data_g1' });
    expect(await tryPlan(world, { archive })).toMatchObject({ kind: 'wait', why: expect.stringContaining('by-hand') });
  });

  it.each([
    ['{ name: elsewhere }', 'elsewhere'],
    ['{ external: true, name: shop_data }', 'shop_data'],
  ])('follows a change of the volume in git to %s', async (declaration, name) => {
    const { world } = await restoreToGeneration();
    await apply(world, {
      'stacks/shop/compose.yaml': SHOP.replace('data: {}', `data: ${declaration}`),
      'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nonDataLeft: warn\n',
    });
    expect(getMounted(world)).toBe(name);
  });

  it('refuses a change of the volume options in git', async () => {
    const { world } = await restoreToGeneration();
    world.sim.source.push({
      'stacks/shop/compose.yaml': SHOP.replace('data: {}', 'data: { driver_opts: { o: size=1m } }'),
    });
    expect(await world.sim.evaluate()).toMatchObject([{ kind: 'refused' }]);
  });
});

describe('the declared volume', () => {
  it('is left to the original when a copy declares the same name', async () => {
    const compose = SHOP.replace('data: {}', 'data: { name: shop_data }');
    const { world, archive } = await deployShop('rename', { compose, isShared: false });
    await run(world, await plan(world, { archive, target: 'copy' }));
    expect([world.readMount('copy-web-1', '/data'), readDeclared(world)]).toEqual(['archived data', OLD]);
    const second = await world.archive('shop', { volumes: { data: 'again' } });
    await run(world, await plan(world, { archive: second, target: 'copy' }), 'r2');
    expect([world.readMount('copy-web-1', '/data'), readDeclared(world)]).toEqual(['again', OLD]);
  });

  it('is created for a copy, and removed again if that fails', async () => {
    const { world, archive } = await deployShop('rename', { isShared: false });
    const planned = await plan(world, { archive, target: 'copy' });
    failDeploy(world);
    await faultOf(run(world, planned));
    expect([volumes(world), existsSync(join(world.sim.dir, 'stacks/copy/tree/stacks/shop/conf'))]).toEqual([
      ['shop_data'],
      false,
    ]);
    await run(world, await plan(world, { archive, target: 'copy' }), 'r2');
    expect([volumes(world), world.data.get('copy_data')]).toEqual([['copy_data', 'shop_data'], 'archived data']);
  });

  it('keeps the contents that a removed stack left in it until they are purged', async () => {
    const { world, archive } = await deployShop('rename', { isShared: false });
    world.sim.world.remove('shop-web-1');
    world.sim.deps.store.deleteApplied('shop');
    await run(world, await plan(world, { archive }));
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    await removeExpiredData(world.ctx, never);
    expect(world.data.get('shop_data_before_g1')).toBe('damaged data');
    world.sim.world.remove('shop-web-1');
    const request = { stack: 'shop', volumes: ['data'] } as Parameters<typeof planPurge>[2];
    expect(await planPurge(world.ctx, request, never)).toMatchObject({
      plan: { volumes: [{ name: 'shop_data' }, { name: 'shop_data_before_g1' }] },
    });
  });

  it('needs free space for its old contents only if they must be copied', async () => {
    const { world, archive } = await deployShop();
    world.disks.volumes = { id: 'docker', path: '/var/lib/docker', freeBytes: 1024 * 1024 };
    await plan(world, { archive });
    world.mover.method = 'copy';
    expect((await faultOf(tryPlan(world, { archive }))).code).toBe('PAYLOAD_NO_SPACE');
  });
});
