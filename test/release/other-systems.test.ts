// The first commands on systems other than Debian, as an ordinary user. The tests build on each other.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { HELPER_PROGRAMS } from '../../src/adapters/docker/helper/image-archive.ts';
import { type PrivateEngine, startPrivateEngine } from '../versions/private-engine.ts';
import { REGISTRY, startBaseRegistry } from './other-systems/base-registry.ts';
import { createPlainHost, unpackBusybox } from './other-systems/plain-host.ts';

const DEMO = 'TMPDIR="$HOME" npm run demo';
const BUILD_TEST_IMAGES = 'node scripts/setup/with-setup.mjs images -- true';
const env = { WINDLASS_BASE_REGISTRY: REGISTRY };

const folder = mkdtempSync(join(tmpdir(), 'wlt-other-systems-'));
let engine: PrivateEngine;
let registry: Awaited<ReturnType<typeof startBaseRegistry>>;
let withGnu: Awaited<ReturnType<typeof createPlainHost>>;
let withoutGnu: typeof withGnu;

const docker = async (...args: string[]) => (await execa('docker', ['--host', engine.host, ...args])).stdout;

beforeAll(async () => {
  engine = await startPrivateEngine({ images: [] });
  registry = await startBaseRegistry(engine);
  await unpackBusybox(join(folder, 'busybox'));
  await registry.publishBusybox(join(folder, 'busybox'));
  withGnu = await createPlainHost(join(folder, 'gnu'), engine, ['bash', 'ldd', ...HELPER_PROGRAMS]);
  withoutGnu = await createPlainHost(join(folder, 'plain'), engine, []);
});
afterAll(async () => {
  await registry?.stop();
  await engine?.stop();
  rmSync(folder, { recursive: true });
});

it('names the cure for an engine that cannot see the folder, and pulls nothing', async () => {
  const { exitCode, all } = await withoutGnu('npm run demo', env);
  expect(all).toContain(`cure: run \`${DEMO}\``);
  expect(exitCode).toBe(3);
  expect(await docker('images', '--quiet')).toBe('');
});

it.each([`${REGISTRY}/empty`, `http://${REGISTRY}`])('names the setting if it cannot pull from %s', async (name) => {
  const { exitCode, all } = await withoutGnu(DEMO, { WINDLASS_BASE_REGISTRY: name });
  expect(all).toContain('WINDLASS_BASE_REGISTRY');
  expect(exitCode).toBe(3);
});

it.each([DEMO, 'npm run demo'])('runs %s to its end with only BusyBox in the registry', async (command) => {
  const { exitCode, all } = await withGnu(command, env);
  expect(exitCode, all).toBe(0);
  expect(all?.includes('cannot see')).toBe(command !== DEMO);
  expect(all).toMatch(/^orders +Restore +succeeded/m);
});

it('builds the images of npm start', async () => {
  const { exitCode, all } = await withGnu('scripts/images busybox web', env);
  expect(exitCode, all).toBe(0);
  expect(await docker('run', '--rm', 'windlass-test/busybox:2', 'cat', '/etc/version')).toBe('2');
});

it('runs the whole demo without bash or any GNU program', { timeout: 1_200_000 }, async () => {
  await registry.publishDebian();
  const { exitCode, all } = await withoutGnu(DEMO, env);
  expect(exitCode, all).toBe(0);
  expect(all).toMatch(/^orders +Restore +succeeded/m);
});

it('builds the images of npm test in a container, and leaves none behind', async () => {
  const { exitCode, all } = await withoutGnu(BUILD_TEST_IMAGES, env);
  expect(exitCode, all).toBe(0);
  expect(await docker('ps', '--all', '--quiet')).toBe('');
});

it.each([
  ['busybox:1', 'cat /etc/version', /^1$/],
  ['web:2', 'cat /www/version', /^2$/],
  ['postgres:15', 'postgres --version', /PostgreSQL\) 15\./],
  ['redis:7', 'redis-server --version', /v=7\./],
  ['keycloak:1', 'psql --version', /PostgreSQL\) 15\./],
])('has built %s as Debian does', async (name, command, output) => {
  const image = `windlass-test/${name}`;
  const inspect = ['image', 'inspect', '--format', '{{json .Config.Labels}} {{.Config.Entrypoint}}', image];
  expect(await docker(...inspect)).toBe((await execa('docker', inspect)).stdout);
  expect(await docker('run', '--rm', '--entrypoint=', image, ...command.split(' '))).toMatch(output);
});

it('needs no registry once the images are there', async () => {
  const { exitCode, all } = await withoutGnu(BUILD_TEST_IMAGES, { WINDLASS_BASE_REGISTRY: `${REGISTRY}/empty` });
  expect(all).toBe('');
  expect(exitCode).toBe(0);
});
