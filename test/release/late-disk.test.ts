// Mounts a disk over the folder of a running container, on the real engine and kernel. It needs root.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { StackStatus } from '../../src/app/stacks/details.ts';
import { docker, Fleet } from '../e2e/fleet.ts';

const STACK = `wlt-late-disk-${process.pid}`;
const APP = `${STACK}-app-1`;
const fleet = new Fleet({ settle: '100ms' });
const [disk, point] = [join(fleet.dir, 'disk'), join(fleet.dir, 'mnt')];
afterAll(async () => {
  spawnSync('umount', ['--lazy', point]);
  await fleet.dispose();
});

const apply = () => fleet.query('apply', STACK, '--yes');
const get = async (): Promise<StackStatus> => JSON.parse((await fleet.query('get', STACK, '-o', 'json')).out);
const listData = (): string => docker('exec', APP, 'ls', '/data');
const mount = () => execFileSync('mount', ['--bind', '--make-private', disk, point]);

function startWithoutDisk(): void {
  docker('stop', APP);
  execFileSync('umount', [point]);
  docker('start', APP);
}

it('restarts a service on its disk, but not while that would hide what it has written', async () => {
  mkdirSync(join(disk, 'notes'), { recursive: true });
  mkdirSync(point);
  writeFileSync(join(disk, 'notes/old'), '42');
  mount();
  const app = {
    image: 'windlass-test/busybox:1',
    command: ['sleep', '1d'],
    user: '0',
    stop_signal: 'SIGKILL',
    network_mode: 'none',
    volumes: [`${point}/notes:/data`],
  };
  fleet.push({ [`stacks/${STACK}/compose.yaml`]: JSON.stringify({ services: { app } }) });
  expect(await apply()).toMatchObject({ code: 0 });

  startWithoutDisk();
  mount();
  expect(await apply()).toMatchObject({ code: 0 });
  expect(listData()).toBe('old');
  expect((await get()).leftBehind).toBeUndefined();

  startWithoutDisk();
  docker('exec', APP, 'sh', '-c', 'echo paid >/data/order-7');
  await apply();
  expect((await get()).leftBehind).toMatchObject([{ kind: 'vanished', message: expect.stringContaining('hides') }]);
  mount();
  expect(await apply()).toMatchObject({ code: 1 });
  expect(listData()).toBe('order-7');
  const held = await get();
  expect(held.conditions[0]).toMatchObject({ type: 'Ready', status: 'False' });
  expect(held.leftBehind).toMatchObject([{ message: expect.stringContaining('order-7') }]);

  docker('exec', APP, 'rm', '/data/order-7');
  expect(await apply()).toMatchObject({ code: 0 });
  expect(listData()).toBe('old');
  const healed = await get();
  expect(healed.conditions[0]).toMatchObject({ type: 'Ready', status: 'True' });
  expect(healed.leftBehind).toBeUndefined();

  // The kernel marks a deleted folder in the container's mount table, which is no sign of a disk.
  rmSync(join(disk, 'notes'), { recursive: true });
  expect(await fleet.query('plan', STACK, '--detailed-exitcode')).toMatchObject({ code: 0 });
});
