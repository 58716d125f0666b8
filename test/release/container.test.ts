// The packaged Dockerfile and Compose file, on a locally built base image.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { type InstalledPackage, installPackage } from '../installed-package.ts';
import { buildBaseImage } from '../integration/base-image.ts';

const scratch = mkdtempSync(join(tmpdir(), 'wlt-container-'));
const checkout = join(scratch, 'checkout');
const state = join(scratch, 'state');
const config = join(scratch, 'config');
const name = `wlt-container-${process.pid}`;
const stack = `${name}-app`;
const image = `${name}:controller`;
const baseImage = `${name}:base`;
const socket = resolveEngineHost(process.env).url.replace('unix://', '');
const variables = {
  BASE_IMAGE: baseImage,
  DOCKER_CLI_IMAGE: baseImage,
  DOCKER_SOCKET: socket,
  WINDLASS_IMAGE: image,
  WINDLASS_STATE: state,
  WINDLASS_OVERLAY: checkout,
  WINDLASS_CONFIG_DIR: config,
};
let installed: InstalledPackage;

const docker = (...args: string[]) => spawnSync('docker', args, { cwd: config, encoding: 'utf8' });
const readGreeting = (): string => docker('exec', `${stack}-app-1`, 'cat', '/greeting').stdout;

/** As in the manual, no variable is exported: all come from the .env file beside windlass.yaml. */
function compose(...args: string[]): string {
  const result = docker('compose', '-p', name, ...args);
  expect(result.status, result.stdout + result.stderr).toBe(0);
  return result.stdout;
}

function commitGreeting(greeting: string): void {
  writeFileSync(join(checkout, stack, 'greeting'), greeting);
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@localhost', '-c', 'commit.gpgsign=false'];
  execFileSync('git', ['-C', checkout, 'add', `${stack}/greeting`, `${stack}/compose.yaml`]);
  execFileSync('git', ['-C', checkout, ...identity, 'commit', '-qm', greeting]);
}

beforeAll(async () => {
  for (const directory of [join(checkout, stack), state, config]) mkdirSync(directory, { recursive: true });
  execFileSync('git', ['init', '-qb', 'main', checkout]);
  const app = {
    image: 'windlass-test/busybox:1',
    command: 'sleep 3600',
    init: true,
    volumes: ['./greeting:/greeting:ro', './data:/folder', 'data:/volume'],
  };
  writeFileSync(join(checkout, stack, 'compose.yaml'), JSON.stringify({ services: { app }, volumes: { data: {} } }));
  commitGreeting('first');
  mkdirSync(join(checkout, stack, 'data'));
  writeFileSync(join(checkout, stack, 'data/row'), 'row');
  writeFileSync(
    join(config, 'windlass.yaml'),
    `apiVersion: windlass/v1\nkind: Controller\nsources: [{ url: ${checkout} }]\nreconcile: { settle: 1s }\n`,
  );
  installed = await installPackage();
  const dotenv = Object.entries({ ...variables, COMPOSE_FILE: join(installed.directory, 'deploy/compose.yaml') });
  writeFileSync(join(config, '.env'), dotenv.map(([key, value]) => `${key}=${value}\n`).join(''));
  buildBaseImage(baseImage, join(scratch, 'base'));
  compose('build');
});

afterAll(() => {
  for (const project of [name, stack]) docker('compose', '-p', project, 'down', '--volumes', '--timeout', '1');
  // The container wrote its state as root.
  docker('run', '--rm', '-v', `${scratch}:/scratch`, 'windlass-test/busybox:1', 'rm', '-rf', '/scratch/state');
  docker('image', 'rm', image, baseImage);
  installed?.remove();
  rmSync(scratch, { recursive: true, force: true });
});

it.each([
  ['an unmounted state directory', [], ['--state', state], state],
  ['a state directory from another host path', [`${state}:${config}`], ['--state', config], config],
  [
    'a read-only overlay from another host path',
    [`${state}:${state}`, `${checkout}:${config}:ro`],
    ['--state', state, '--overlay', config],
    config,
  ],
])('refuses %s', (_title, mounts, flags, path) => {
  const volumes = [`${socket}:/var/run/docker.sock`, `${checkout}:${checkout}`, ...mounts].flatMap((mount) => [
    '-v',
    mount,
  ]);
  const result = docker(
    'run',
    '--rm',
    '--network=none',
    ...volumes,
    image,
    'apply',
    '--yes',
    '--source',
    checkout,
    ...flags,
  );
  expect(result.stderr).toContain('PATH_NOT_SHARED');
  expect(result.stderr).toContain(`${path}:${path}`);
  expect(result.status).toBe(1);
  expect(docker('ps', '-aq', '--filter', `name=${stack}`).stdout).toBe('');
});

it('deploys a stack with a mounted file, follows a commit, backs up and stops cleanly', async () => {
  compose('up', '--detach');
  await expect.poll(readGreeting, { timeout: 60_000, interval: 500 }).toBe('first');
  commitGreeting('second');
  compose(
    'exec',
    '-T',
    'controller',
    'windlass',
    'wait',
    stack,
    '--for',
    'Ready',
    '--revision',
    'head',
    '--timeout',
    '60s',
  );
  expect(readGreeting()).toBe('second');
  docker('exec', `${stack}-app-1`, 'sh', '-c', 'echo row > /volume/row');
  const windlass = (...args: string[]) => compose('exec', '-T', 'controller', 'windlass', ...args);
  const { archive } = JSON.parse(windlass('backup', stack, '-o', 'json'));
  expect(windlass('backups', 'show', archive, '-o', 'json').match(/"way": ?"helper-container"/g)).toHaveLength(2);
  const kit = docker('exec', `${name}-controller-1`, 'windlass', 'recovery-kit', '/root/kit.age');
  expect(kit.stderr).toContain('PATH_NOT_DURABLE');
  compose('stop');
  expect(docker('inspect', '--format', '{{.State.ExitCode}}', `${name}-controller-1`).stdout.trim()).toBe('0');
});
