// A restore that fails after the stack has started keeps the data on which the stack ran.
import { existsSync, rmSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { getStack } from '../../../src/app/stacks/details.ts';
import { acknowledgeData } from '../../../src/app/stacks/left-behind.ts';
import { Fault } from '../../../src/core/fault.ts';
import { findNameConflict } from '../../../src/operations/restore/clone/clone-obstacles.ts';
import { assertSpace, createSpaceNeed } from '../../../src/operations/restore/plan/free-space.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import { listDataNotices } from '../../../src/operations/storage/vanished-data.ts';
import type { PayloadFingerprint, PayloadSource } from '../../../src/ports/payloads.ts';
import { PLAIN_PAYLOADS } from '../../sim/plain-payloads.ts';
import { faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import {
  deployShop,
  expectEnd,
  failAfterWrites,
  failDeploy,
  getRecord,
  OLD,
  plan,
  readDeclared,
  readFile,
  resume,
  run,
  SHOP,
  undoneFolder,
  volumes,
} from './switch-fixture.ts';

/** Writes to the volumes once the restored stack runs, and then fails its deploy. */
function failWith(world: RestoreWorld, writes: Record<string, string>, id = 'r1'): void {
  world.process.onMutation = (name) => {
    if (name !== 'store.putApplied' || world.sim.deps.state.request.restores.get(id)?.phase !== 'switched') return;
    for (const [volume, text] of Object.entries(writes)) world.data.set(volume, text);
    world.process.onMutation = () => {};
    throw new Fault('HOOK_FAILED', 'no');
  };
}

describe.each(['rename', 'copy', 'refused'] as const)('on a host whose method is %s', (method) => {
  it('keeps the volume and the folder until they are acknowledged, and says where', async () => {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    failAfterWrites(world);
    const { message } = await faultOf(run(world, planned));
    expectEnd(world, 'failed', 'late order');
    const folder = undoneFolder(world);
    expect(readFile(`${folder}/content`)).toBe('late conf');
    for (const place of ['shop_data_undone_g1', folder]) {
      expect(message).toContain(place);
      expect(getRecord(world)?.fault?.message).toContain(place);
    }
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    expect(await removeExpiredData(world.ctx, never)).toEqual([]);
    const { conditions, leftBehind } = await getStack(world.ctx, { stack: 'shop' });
    expect(leftBehind?.map(({ location }) => location)).toEqual([
      { kind: 'path', node: 'local', path: folder },
      { kind: 'volume', node: 'local', name: 'shop_data_undone_g1' },
    ]);
    expect(conditions.map(({ reason }) => reason)).not.toContain('Removed');
    expect((await acknowledgeData(world.ctx, { stack: 'shop' })).acknowledged).toEqual(leftBehind);
    expect(listDataNotices(world.ctx.deps, 'shop')).toEqual([]);
    expect([...(await removeExpiredData(world.ctx, never))].sort()).toEqual([folder, 'shop_data_undone_g1']);
    expect(existsSync(folder)).toBe(false);
    expectEnd(world, 'failed');
  });
});

it('lets the data expire that the stack has not written to, and names only the rest', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });

  const fingerprint = async (source: PayloadSource) => {
    const digest = source.kind === 'volume' ? world.data.get(source.name) : readFile(`${source.path}/content`);
    return { digest } as PayloadFingerprint;
  };
  const scan = vi.spyOn(PLAIN_PAYLOADS, 'fingerprint').mockImplementation(fingerprint);
  onTestFinished(() => scan.mockRestore());
  world.restart();
  failWith(world, { shop_data: 'late order' });
  await faultOf(run(world, planned));
  expect(listDataNotices(world.ctx.deps, 'shop')).toMatchObject([{ location: { name: 'shop_data_undone_g1' } }]);
  await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
  expect(await removeExpiredData(world.ctx, never)).toEqual([undoneFolder(world)]);
});

it('keeps acknowledged data for the rest of its week, and stops naming data that was deleted by hand', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  failAfterWrites(world);
  await faultOf(run(world, planned));
  rmSync(undoneFolder(world), { recursive: true });
  await removeExpiredData(world.ctx, never);
  const { acknowledged } = await acknowledgeData(world.ctx, { stack: 'shop' });
  expect(acknowledged).toMatchObject([{ kind: 'undone', location: { name: 'shop_data_undone_g1' } }]);
  expect(await removeExpiredData(world.ctx, never)).toEqual([]);
});

it('keeps the writes when other data is acknowledged, and says so', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  failAfterWrites(world);
  await faultOf(run(world, planned));
  const undone = listDataNotices(world.ctx.deps, 'shop');
  const other = { ...undone[0]!, kind: 'vanished', message: 'other data' } as const;
  world.ctx.deps.state.stack.coveredData.put('shop', [other]);
  const { acknowledged, remaining } = await acknowledgeData(world.ctx, { stack: 'shop' });
  expect(acknowledged).toEqual([other]);
  expect(remaining).toEqual(undone);
  await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
  expect(await removeExpiredData(world.ctx, never)).toEqual([]);
  expect((await acknowledgeData(world.ctx, { stack: 'shop' })).acknowledged).toEqual(undone);
});

it('shows the restore as failed although the previous version has started, until another one succeeds', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  failAfterWrites(world);
  await faultOf(run(world, planned));
  const readLastRun = async () => (await getStack(world.ctx, { stack: 'shop' })).lastRun;
  expect(await readLastRun()).toMatchObject({ operation: 'restore', outcome: 'failed' });
  const runs = world.sim.deps.store.runs({ stack: 'shop' }).map(({ operation, outcome }) => `${operation} ${outcome}`);
  expect(runs[0]).toBe('restart succeeded');
  expect(runs).not.toContain('restore succeeded');
  await world.sim.clock.advance(1000);
  await run(world, await plan(world, { archive }), 'r2');
  expect(await readLastRun()).toMatchObject({ operation: 'restore', outcome: 'succeeded' });
});

it('names the data in a refusal for lack of space', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  failAfterWrites(world);
  await faultOf(run(world, planned));
  const needs = await createSpaceNeed(world.ctx, { id: 'disk', path: '/', freeBytes: 1 }, 2, 'the restored data');
  expect(() => assertSpace(needs)).toThrow('shop_data_undone_g1');
});

it('keeps the data if the deploy fails after a crash, because the stack may have run meanwhile', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  world.restart();
  world.process.crashBefore = 'store.putApplied';
  await expect(run(world, planned)).rejects.toThrow();
  world.restart();
  world.data.set('shop_data', 'late order');
  world.sim.world.remove('shop-web-1');
  failDeploy(world);
  await faultOf(resume(world));
  expectEnd(world, 'failed', 'late order');
});

it('keeps the data of each attempt with the same plan', async () => {
  const { world, archive } = await deployShop('rename', { isShared: false });
  const planned = await plan(world, { archive });
  for (const id of ['r1', 'r2']) {
    failWith(world, { shop_data: `order of ${id}` }, id);
    await faultOf(run(world, planned, id));
  }
  expect(world.data.get('shop_data_undone_g1')).toBe('order of r1');
  expect(world.data.get('shop_data_undone2_g1')).toBe('order of r2');
  expect(readDeclared(world)).toEqual(OLD);
});

describe('a new stack', () => {
  it('leaves its data behind, also in a volume that the archive lacks, and its name stays free', async () => {
    const compose = `${SHOP.replace('[data:/data', '[data:/data, uploads:/uploads, unused:/unused')}  uploads: {}\n  unused: {}\n`;
    const { world, archive } = await deployShop('rename', { compose, isShared: false });
    const planned = await plan(world, { archive, target: 'copy' });
    failWith(world, { copy_data: 'late order', copy_uploads: 'photo' });
    await faultOf(run(world, planned));
    expect(volumes(world).filter((name) => name.startsWith('copy'))).toEqual([
      'copy_data_undone_g1',
      'copy_uploads_undone',
    ]);
    expect(readFile(`${undoneFolder(world, 'copy')}/content`)).toBe('archived conf');
    expect(await findNameConflict(world.ctx, 'copy')).toBeNull();
    expect((await getStack(world.ctx, { stack: 'copy' })).leftBehind).toHaveLength(3);
    expect((await acknowledgeData(world.ctx, { stack: 'copy' })).acknowledged).toHaveLength(3);
    await run(world, await plan(world, { archive, target: 'copy' }), 'r2');
    expect(world.readMount('copy-web-1', '/data')).toBe('archived data');
    expect(world.data.get('copy_data_undone_g1')).toBe('late order');
    expect(world.data.get('copy_uploads_undone')).toBe('photo');
  });

  it('keeps a volume that it mounted under the staged name, and can be tried again with the same plan', async () => {
    const compose = SHOP.replace('data: {}', 'data: { name: shop_data }');
    const { world, archive } = await deployShop('rename', { compose, isShared: false });
    const planned = await plan(world, { archive, target: 'copy' });
    failWith(world, { copy_data_g1: 'late order' });
    await faultOf(run(world, planned));
    await run(world, planned, 'r2');
    expect(world.data.get('copy_data_undone_g1')).toBe('late order');
    expect(world.readMount('copy-web-1', '/data')).toBe('archived data');
  });
});

it('leaves data that cannot be moved where it was staged, and never stages over it', async () => {
  const { world, archive } = await deployShop('none', { isShared: false });
  const planned = await plan(world, { archive });
  failWith(world, { shop_data_g1: 'late order' });
  expect((await faultOf(run(world, planned))).message).toContain('volume shop_data_g1');
  expect(world.readMount('shop-web-1', '/data')).toBe('damaged data');
  expect(readFile(`${world.sim.dir}/stacks/shop/tree/.generation-1/stacks/shop/conf/content`)).toBe('archived conf');
  expect((await faultOf(run(world, planned, 'r2'))).code).toBe('PLAN_STALE');
  await run(world, await plan(world, { archive }), 'r3');
  expect(world.data.get('shop_data_g1')).toBe('late order');
});
