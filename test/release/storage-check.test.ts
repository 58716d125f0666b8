// The storage check on the real engine, for the mounts that only an engine and Compose can show.
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { StackStatus } from '../../src/app/stacks/details.ts';
import { docker, Fleet } from '../e2e/fleet.ts';

const fleet = new Fleet({ settle: '100ms' });
const IDLE = {
  image: 'windlass-test/busybox:1',
  command: ['sleep', '1d'],
  stop_signal: 'SIGKILL',
  network_mode: 'none',
};
const WITH_VOLUME = `wlt-storage-image-${process.pid}`;
const anonymous: string[] = [];
afterAll(async () => {
  await fleet.dispose();
  docker('volume', 'rm', '-f', `wlt-storage-${process.pid}_unused`, ...anonymous);
  docker('image', 'rm', '-f', WITH_VOLUME);
});

const push = (name: string, services: object, volumes = {}) =>
  fleet.push({ [`stacks/${name}/compose.yaml`]: JSON.stringify({ services, volumes }) });
const get = async (name: string): Promise<StackStatus> =>
  JSON.parse((await fleet.query('get', name, '-o', 'json')).out);
const findVolume = (container: string, target: string) =>
  docker('inspect', '-f', `{{range .Mounts}}{{if eq .Destination "${target}"}}{{.Name}}{{end}}{{end}}`, container);

async function apply(name: string, ...flags: readonly string[]): Promise<void> {
  const { code, out, err } = await fleet.query('apply', name, '--yes', ...flags);
  expect(code, out + err).toBe(0);
}

it('reattaches anonymous volumes, and names every kind of storage that a commit leaves', async () => {
  const name = `wlt-storage-${process.pid}`;
  const [db, device] = [`${name}-db-1`, join(fleet.dir, 'disk')];
  mkdirSync(device);
  execFileSync('docker', ['import', '-c', 'VOLUME /image', '-', WITH_VOLUME], { input: exportIdleImage() });
  const inPart = (subpath: string) => ({ type: 'volume', source: 'parts', target: '/part', volume: { subpath } });
  const volumes = { parts: {}, disk: { driver_opts: { type: 'none', o: 'bind', device } }, unused: {} };
  const prepare = { ...IDLE, command: ['mkdir', '-p', '/parts/a', '/parts/b'], volumes: ['parts:/parts'] };
  const first = {
    ...IDLE,
    image: WITH_VOLUME,
    volumes: ['/declared', 'disk:/disk', 'unused:/unused', inPart('a')],
    depends_on: { prepare: { condition: 'service_completed_successfully' } },
  };
  push(name, { prepare, db: first }, volumes);
  await apply(name);
  docker('exec', db, 'touch', '/image/1', '/declared/2', '/disk/3', '/part/4');
  anonymous.push(findVolume(db, '/image'), findVolume(db, '/declared'));

  docker('rm', '-f', db);
  await apply(name);
  expect([findVolume(db, '/image'), findVolume(db, '/declared')]).toEqual(anonymous);
  expect((await fleet.query('plan', name, '--detailed-exitcode')).code).toBe(0);
  expect((await get(name)).leftBehind).toBeUndefined();

  // The bind volume becomes a bind mount of the same folder, and nothing was written to `unused`.
  push(name, { db: { ...IDLE, volumes: [`${device}:/disk`, inPart('b')] } }, volumes);
  const plan = (await fleet.query('plan', name)).out;
  for (const volume of anonymous) expect(plan).toContain(volume);
  expect(plan).toContain('DATA_LEFT_BEHIND');
  await apply(name, '--without-data');
  const { leftBehind = [], conditions } = await get(name);
  expect(leftBehind.map(({ target }) => target).sort()).toEqual(['/declared', '/image', '/part', '/parts']);
  expect(conditions[0]).toMatchObject({ type: 'Ready', status: 'True' });
});

function exportIdleImage(): Buffer {
  const id = docker('create', IDLE.image, 'true');
  try {
    return execFileSync('docker', ['export', id], { maxBuffer: 256 << 20 });
  } finally {
    docker('rm', id);
  }
}

it('is not Ready after a heal that cannot tell which replica had an anonymous volume', async () => {
  const name = `wlt-storage-lost-${process.pid}`;
  push(name, { db: { ...IDLE, volumes: ['/data'], deploy: { replicas: 2 } } });
  await apply(name);
  docker('exec', `${name}-db-2`, 'touch', '/data/orders');
  const volume = findVolume(`${name}-db-2`, '/data');
  anonymous.push(volume);
  docker('rm', '-f', `${name}-db-2`);
  expect((await fleet.query('apply', name, '--yes')).code).toBe(1);
  await fleet.query('apply', name, '--yes');
  expect((await get(name)).conditions[0]).toMatchObject({
    status: 'False',
    reason: 'VolumeChanged',
    message: expect.stringContaining(volume),
  });
  docker('volume', 'rm', volume);
  await apply(name);
  expect((await get(name)).conditions[0]).toMatchObject({ status: 'True' });
});
