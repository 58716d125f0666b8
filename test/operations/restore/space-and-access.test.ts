// Tests that each kind of request finds a full disk or a lack of permission while it is planned.
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { listMountCoverage } from '../../../src/operations/backup/capture/plan-capture.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import * as clone from './clone-fixture.ts';
import { deployShop, expectEnd, plan, run, tryPlan } from './switch-fixture.ts';

const MIB = 1024 * 1024;
const disk = (id: string, freeBytes: number, mountPoint = '/') => ({ id, path: `/disk/${id}`, freeBytes, mountPoint });
const confOf = (world: RestoreWorld) => join(world.sim.dir, 'stacks/shop/tree/stacks/shop/conf');

const withPayloads = (world: RestoreWorld, overrides: Partial<Payloads>) =>
  new OperationContext({ ...world.sim.deps, payloads: { ...world.payloads(), ...overrides } });

it.each([
  ['another disk', disk('data', 1e9)],
  ['another mount of the same disk', disk('state', 30 * MIB, '/srv')],
])('needs space on the state disk for the old contents of a folder on %s', async (_, live) => {
  const { world, archive } = await deployShop();
  world.disks.folders = disk('state', 30 * MIB);
  world.mover.folderBytes = 40 * MIB;
  await plan(world, { archive });
  world.mounted.set(confOf(world), live);
  expect(await faultOf(tryPlan(world, { archive }))).toMatchObject({
    code: 'PAYLOAD_NO_SPACE',
    data: { freeBytes: 30 * MIB },
  });
});

it("needs space on a folder's own disk for its new contents", async () => {
  const { world, archive } = await deployShop();
  world.disks.folders = disk('state', 1e9);
  world.mounted.set(confOf(world), disk('data', 9));
  expect(await faultOf(tryPlan(world, { archive }))).toMatchObject({ data: { neededBytes: 10, freeBytes: 9 } });
});

it('stops nothing if the data has outgrown the disk since the plan', async () => {
  const { world, archive } = await deployShop();
  world.disks.folders = disk('state', 30 * MIB);
  world.mounted.set(confOf(world), disk('data', 1e9));
  const planned = await plan(world, { archive });
  world.mover.folderBytes = 40 * MIB;
  world.sim.world.clearCalls();
  expect((await faultOf(run(world, planned))).code).toBe('PAYLOAD_NO_SPACE');
  expect(world.sim.world.mutatingCalls().filter(({ method }) => method === 'stop')).toEqual([]);
  expectEnd(world, 'failed');
});

it.each(['Clone', 'Move'] as const)('a %s without an archive needs space for the live data', async (kind) => {
  const world = await clone.deployShop();
  world.disks.volumes = disk('docker', 3 * MIB - 1);
  expect((await faultOf(clone.tryPlan(world, { kind }))).code).toBe('PAYLOAD_NO_SPACE');
  world.disks.volumes = disk('docker', 3 * MIB);
  expect((await clone.tryPlan(world, { kind })).kind).toBe('plan');
});

it('needs to read the live data only for a safety archive, and always to write it', async () => {
  const { world, archive } = await deployShop();
  const planWith = (overrides: Partial<Payloads>, safety: 'archive' | 'none') =>
    world.sim.run(planRestore(withPayloads(world, overrides), { stack: 'shop', archive, safety }, never));
  const unreadable = { findReadObstacle: async () => 'this user may not read it' };
  expect((await faultOf(planWith(unreadable, 'archive'))).code).toBe('PAYLOAD_NO_WAY');
  expect((await planWith(unreadable, 'none')).kind).toBe('plan');
  const findWriteObstacle: Payloads['findWriteObstacle'] = async (location) =>
    location.kind === 'folder' && location.path === confOf(world) ? 'it is read-only' : null;
  expect((await faultOf(planWith({ findWriteObstacle }, 'none'))).code).toBe('PAYLOAD_NO_WAY');
});

it('shows an unreadable folder as uncovered, with the mounts inside it', async () => {
  const { world } = await deployShop();
  const ctx = withPayloads(world, { findReadObstacle: async ({ kind }) => (kind === 'folder' ? 'no access' : null) });
  const mounts = await world.sim.run(listMountCoverage(ctx, 'shop', never));
  expect(Object.fromEntries(mounts.map(({ target, status, reason }) => [target, `${status} ${reason}`]))).toEqual({
    '/data': 'captured archived',
    '/conf': 'uncovered unreadable',
    '/media': 'uncovered unreadable',
  });
});

it('stops no service for a backup that cannot read', async () => {
  const { world } = await deployShop();
  const stop = vi.spyOn(world.sim.deps.engine, 'stop');
  const ctx = withPayloads(world, { assertReadable: () => Promise.reject(new Fault('PAYLOAD_NO_WAY', 'closed')) });
  expect((await faultOf(world.sim.run(backup(ctx, 'shop', { signal: never })))).code).toBe('PAYLOAD_NO_WAY');
  expect(stop).not.toHaveBeenCalled();
});
