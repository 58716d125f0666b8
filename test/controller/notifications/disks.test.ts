// Alerts about disks, also while the state cannot be written.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { judgeDisk } from '../../../src/core/disk-space.ts';
import { Fault } from '../../../src/core/fault.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Disks, WatchedDisk } from '../../../src/ports/disks.ts';
import { NotifyFleet, type TestReceiver } from './notify-fleet.ts';

const GIB = 2 ** 30;

let fleet: NotifyFleet;
let hook: TestReceiver;
/** In GiB of 100, by device. Null cannot be measured. */
let free: Record<'system' | 'data', number | null>;

const watch = (kind: WatchedDisk['kind'], name: string, device: keyof typeof free): WatchedDisk => ({
  kind,
  name,
  async measure() {
    if (free[device] === null) throw new Error('no answer');
    return { freeBytes: free[device] * GIB, totalBytes: 100 * GIB, device };
  },
});

beforeEach(() => {
  free = { system: 50, data: 50 };
  const disks: Disks = {
    all: [watch('state', '', 'system'), watch('store', '', 'system'), watch('docker', 'local', 'data')],
    engines: new Map(),
    isStateFull: () => free.system === 0,
  };
  fleet = new NotifyFleet();
  fleet.overrides = { disks };
  fleet.push({ 'README.md': '' });
  hook = fleet.addReceiver('hook');
});
afterEach(() => fleet.dispose());

async function change(values: Partial<typeof free>): Promise<string[]> {
  Object.assign(free, values);
  await fleet.wait(13_000);
  return hook.take();
}

it.each([
  [{ freeBytes: 3 * GIB, totalBytes: 20 * GIB }, 'ok'],
  [{ freeBytes: GIB, totalBytes: 20 * GIB }, 'low'],
  [{ freeBytes: 100 * GIB, totalBytes: 4000 * GIB }, 'ok'],
  [{ freeBytes: GIB / 2, totalBytes: null }, 'low'],
  [{ freeBytes: 0, totalBytes: 0 }, 'ok'],
  [{ freeBytes: 15 * GIB, totalBytes: 20 * GIB, inodes: { free: 0, total: 1e6 } }, 'full'],
])('judges %j as %s', (space, level) => expect(judgeDisk(space)).toBe(level));

it('warns once for each file system, and ends the warning only when space was seen', async () => {
  await fleet.start();
  expect(await change({ system: 9 })).toEqual(['firing DiskLow']);
  expect(await change({ system: 11, data: 9 })).toEqual(['firing DiskLow local']);
  await fleet.restart();
  expect(await change({ system: 9, data: null })).toEqual([]);
  expect(await change({ system: 30 })).toEqual(['resolved Recovered']);
});

it('sends and retries without a write, and stores that later', async () => {
  await fleet.start();
  const write = vi.spyOn(fleet.sim.deps.store, 'putValues').mockImplementation(() => {
    throw new Fault('FILES_FAILED', 'the disk is full');
  });
  hook.answer = { outcome: 'retry', detail: 'HTTP 503' };
  expect(await change({ system: 0 })).toEqual([]);
  hook.answer = { outcome: 'delivered' };
  expect(await change({})).toEqual(['firing DiskFull']);
  expect(write).toHaveBeenCalled();
  write.mockRestore();
  expect(await change({})).toEqual([]);
  await fleet.restart();
  expect(await change({ system: 30 })).toEqual(['resolved Recovered']);
});

it('reports a full disk in a single pass, and shows no stack as Ready meanwhile', async () => {
  fleet.push({ 'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/web:1" } }' });
  free.system = 0;
  await fleet.runOnce();
  expect(hook.take()).toContain('firing DiskFull');
  const readConditions = () =>
    listStacks(new OperationContext(fleet.sim.deps)).find(({ name }) => name === 'shop')?.conditions;
  expect(readConditions()).toContainEqual(
    expect.objectContaining({ type: 'Ready', status: 'Unknown', reason: 'DiskFull' }),
  );
  free.system = 30;
  expect(readConditions()).toContainEqual(expect.objectContaining({ type: 'Ready', status: 'True' }));
});
