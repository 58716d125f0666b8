// A rollback ends once the data is back, even if the stack is broken on that data too.
import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { listOwedPhases } from '../../../src/core/hook/owed-phases.ts';
import { findBlocker } from '../../../src/operations/guards/find-blocker.ts';
import { resumeInterruptedWork } from '../../../src/operations/lifecycle/resume-interrupted.ts';
import { createRestoreRecord } from '../../../src/operations/restore/restore-record.ts';
import { removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import type { DatabaseUpgrade } from '../../../src/state/records/restore-plan.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import {
  apply,
  deployShop,
  expectEnd,
  failAfterWrites,
  failDeploy,
  getRecord,
  listUsers,
  NEW,
  OLD,
  plan,
  RUNNING,
  readDeclared,
  resume,
  run,
  SHOP,
  volumes,
} from './switch-fixture.ts';

const COMPOSE = 'stacks/shop/compose.yaml';
const withServices = (services: string): string => SHOP.replace('volumes:\n  data', `${services}\nvolumes:\n  data`);
const listImages = (world: RestoreWorld) =>
  world.sim.world.containersOf('shop').map(({ name, spec }) => `${name} ${spec.image}`);

function expectUnblocked(world: RestoreWorld): void {
  expect(getRecord(world)?.phase).toBe('failed');
  expect(readDeclared(world)).toEqual(OLD);
  expect(world.sim.deps.store.holds('shop')).toEqual([]);
  for (const operation of ['deploy', 'heal', 'restore', 'prune', 'resume', 'backup'] as const)
    expect(findBlocker(world.sim.deps, operation, { stack: 'shop' })).toBeNull();
}

describe.each([
  ['crashes', behaviours.crashLoop],
  ['is refused by the engine', { kind: 'refuse', message: 'no such device' }],
] as const)('a stack whose service %s on either data', (_trouble, behaviour) => {
  async function failRestore() {
    const { world, archive } = await deployShop();
    world.sim.world.setBehaviour('shop/web', behaviour);
    const fault = await faultOf(run(world, await plan(world, { archive })));
    return { world, archive, fault };
  }

  it('ends its restore, and gives the other users of the data back', async () => {
    const { world, fault } = await failRestore();
    expectUnblocked(world);
    expect(fault.message).toContain('windlass backups list shop');
    expect(listUsers(world).slice(0, 2)).toEqual(['by-hand running on-failure:3', 'reader-app-1 running always']);
    expect(world.sim.deps.store.attempt('shop')).toMatchObject({ operation: 'heal', lastFault: expect.anything() });
  });

  it('is healed once the trouble has passed', async () => {
    const { world } = await failRestore();
    world.sim.world.setBehaviour('shop/web', null);
    await world.sim.clock.advance(60_000);
    await apply(world, {});
    expect(world.sim.world.container('shop-web-1').state).toBe('running');
    expect(world.sim.deps.store.attempt('shop')).toBeNull();
    expect(readDeclared(world)).toEqual(OLD);
  });

  it('can be restored again', async () => {
    const { world, archive } = await failRestore();
    world.sim.world.setBehaviour('shop/web', null);
    await run(world, await plan(world, { archive }), 'r2');
    expect(readDeclared(world)).toEqual(NEW);
  });
});

it('leaves no container of the archived version if the previous image is lost', async () => {
  const idle = 'image: "windlass-test/busybox:1"';
  const { world, archive } = await deployShop('rename', {
    compose: withServices(`  api: { ${idle} }\n  gone: { ${idle} }\n  same: { ${idle} }`),
  });
  world.sim.world.addImage('api:2');
  await apply(world, { [COMPOSE]: withServices(`  api: { image: "api:2" }\n  same: { ${idle} }`) });
  const planned = await plan(world, { archive });
  failAfterWrites(world, () => {
    for (const [id, image] of world.sim.world.engine.images)
      if (id === world.sim.deps.store.applied('shop')?.images?.['api']?.id && image)
        world.sim.world.engine.images.delete(id);
    world.sim.world.untag('api:2');
    world.process.onMutation = () => {};
  });
  await faultOf(run(world, planned));
  expectUnblocked(world);
  expect(listImages(world)).toEqual(['shop-same-1 windlass-test/busybox:1']);
  await apply(world, { [COMPOSE]: withServices(`  api: { image: "windlass-test/web:1" }\n  same: { ${idle} }`) });
  expect(listImages(world)).toHaveLength(3);
});

it('keeps trying to start a suspended stack, which nothing heals', async () => {
  const { world, archive } = await deployShop();
  const recover = () => world.sim.run(resumeInterruptedWork(world.ctx, 'shop', { signal: never, onResumed() {} }));
  world.sim.deps.store.putHold('shop', { kind: 'suspended', reason: 'incident', sinceMs: 1, untilMs: 0, service: '' });
  world.sim.world.setBehaviour('shop/web', { kind: 'refuse', message: 'no such device' });
  expect((await faultOf(run(world, await plan(world, { archive })))).message).toContain('windlass resume shop');
  await recover();
  expect(findBlocker(world.sim.deps, 'restore', { stack: 'shop' })).toBeNull();
  world.sim.world.setBehaviour('shop/web', null);
  await recover();
  expect(listUsers(world)).toEqual(RUNNING);
});

it('still owes the post hooks of a deploy that had failed before', async () => {
  const { world, archive } = await deployShop();
  world.sim.world.setBehaviour('shop/web', behaviours.crashLoop);
  world.sim.source.push({ [COMPOSE]: SHOP.replace('busybox:1', 'web:1') });
  await world.sim.apply();
  const owed = listOwedPhases(world.sim.deps.store.attempt('shop'));
  expect(owed).toContain('post_update');
  await faultOf(run(world, await plan(world, { archive })));
  expectUnblocked(world);
  expect(listOwedPhases(world.sim.deps.store.attempt('shop'))).toEqual(owed);
});

it.each(['ENGINE_UNREACHABLE', 'COMPOSE_FAILED'] as const)(
  'retries a rollback whose start an outage has ended with %s',
  async (code) => {
    const { world, archive } = await deployShop();
    const planned = await plan(world, { archive });
    failAfterWrites(world, (name) => {
      if (name !== 'runtime.up') return;
      world.process.onMutation = () => {};
      world.sim.world.setReachable(code === 'ENGINE_UNREACHABLE');
      throw new Fault(code, 'the connection was lost');
    });
    await faultOf(run(world, planned));
    expect(getRecord(world)).toMatchObject({ phase: 'back', endedAtMs: 0 });
    world.sim.world.setReachable(true);
    await faultOf(resume(world));
    expectEnd(world, 'failed', 'late order');
  },
);

it('leaves a copy that cannot be removed to the garbage collection', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  const { payloads } = world.sim.deps;
  const { removeVolume } = payloads!;
  failDeploy(world);
  payloads!.removeVolume = () => Promise.reject(new Fault('ENGINE_REFUSED', 'volume is in use'));
  await faultOf(run(world, planned));
  expectUnblocked(world);
  expect(volumes(world)).toContain('shop_data_g1');
  payloads!.removeVolume = removeVolume;
  await removeExpiredData(world.ctx, never);
  expectEnd(world, 'failed');
});

it('keeps what the previous version wrote to a volume that the restore had to create', async () => {
  const { world, archive } = await deployShop('copy', { isShared: false });
  world.sim.world.remove('shop-web-1');
  await world.sim.deps.payloads!.removeVolume('shop_data', never);
  const planned = await plan(world, { archive });
  failAfterWrites(world, (name) => {
    if (name === 'runtime.up') world.process.crashBefore = 'store.putApplied';
  });
  await expect(run(world, planned)).rejects.toThrow();
  expect(world.data.get('shop_data') ?? '').toBe('');
  world.restart();
  world.data.set('shop_data', 'order on the previous version');
  await faultOf(resume(world));
  expect(world.readMount('shop-web-1', '/data')).toBe('order on the previous version');
  expect(world.data.get('shop_data_undone_g1')).toBe('late order');
});

it('does not start the old server after an upgrade whose deploy has failed', async () => {
  const { world, archive } = await deployShop();
  const { deps, clock } = world.sim;
  const planned = await plan(world, { archive });
  await clock.advance(1_000);
  const upgrade = { service: 'web', from: 15, to: 18 } as DatabaseUpgrade;
  const record = createRestoreRecord(deps, 'upgrade', { ...planned, upgrade }, []);
  deps.state.request.restores.put(record.id, { ...record, phase: 'done', endedAtMs: clock.nowMs() });
  world.sim.world.setBehaviour('shop/web', behaviours.crashLoop);
  await faultOf(run(world, planned));

  expectUnblocked(world);
  expect(world.sim.world.containersOf('shop').map(({ name }) => name)).not.toContain('shop-web-1');
});
