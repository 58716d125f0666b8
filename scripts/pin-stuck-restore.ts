// `node scripts/pin-stuck-restore.ts CHECKOUT FILE.tar.gz`: lets a built release restore a stack that is broken on its live
// data and on its newest archive, and packs the installation with a description of its containers and volumes.
// Needs root, the engine and the test images. The rollback of release ce2b481b never ends there.
import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { stringify } from 'yaml';
import {
  type EngineObjects,
  STUCK_FOLDER as FOLDER,
  removeStuckStack,
  STUCK_CHECK,
  STUCK_IMAGE,
  STUCK_STACK,
} from '../test/compat/stuck-restore.ts';
import { exec, STACK, writeFiles } from './pin-release/installation.ts';

if (process.argv.length !== 4) throw new Error('usage: pin-stuck-restore.ts CHECKOUT FILE.tar.gz');
const [checkout, target] = process.argv.slice(2).map((path) => resolve(path)) as [string, string];
const FLEET = join(FOLDER, 'fleet');

const run = (cwd: string, ...args: string[]): Promise<string> => exec(cwd, join(checkout, 'dist/main.js'), args);
const windlass = (...args: string[]): Promise<string> => run(FOLDER, ...args);
const git = (...args: string[]): Promise<string> => exec(FLEET, 'git', args);
const docker = (...args: string[]): Promise<string> => exec(FOLDER, 'docker', args);
const writeNote = (text: string): Promise<string> =>
  exec(FOLDER, 'docker', ['exec', '-i', `${STUCK_STACK}-web-1`, 'tee', '/data/note'], text);

async function createInstallation(): Promise<void> {
  const web = {
    image: STUCK_IMAGE,
    network_mode: 'none',
    init: true,
    command: 'sleep 9999',
    healthcheck: { test: STUCK_CHECK, interval: '1s', retries: 1 },
    volumes: ['data:/data'],
  };
  writeFiles(FOLDER, {
    [`fleet/stacks/${STUCK_STACK}/compose.yaml`]: stringify({ services: { web }, volumes: { data: {} } }),
    [`fleet/stacks/${STUCK_STACK}/stack.yaml`]: `${STACK}timeout: 30s\nbackup: { quiesce: { web: none } }\n`,
    'windlass.yaml': stringify({
      apiVersion: 'windlass/v1',
      kind: 'Controller',
      state: 'state',
      sources: [{ url: 'fleet', ref: 'main' }],
      reconcile: { settle: '1s' },
    }),
  });
  await exec(FOLDER, 'ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'admin', '-f', 'key']);
  await git('init', '-q', '-b', 'main', '--template=');
  await git('config', 'user.name', 'test');
  await git('config', 'user.email', 'test@example.invalid');
  await git('config', 'gpg.format', 'ssh');
  await git('config', 'user.signingkey', join(FOLDER, 'key.pub'));
  await git('add', '-A');
  await git('commit', '-qm', 'Add the stack');
  const trust = await run(FLEET, 'trust', 'init', '--admin', `admin=${join(FOLDER, 'key.pub')}`);
  appendFileSync(join(FOLDER, 'windlass.yaml'), `${trust}\n`);
}

async function failRestore(): Promise<void> {
  await windlass('run', '--once');
  await writeNote('corrupt in the archive');
  const archive = await windlass('backup', STUCK_STACK);
  await writeNote('corrupt and live');
  const flags = ['--archive', archive, '--id', 'stuck', '--reason', 'test', '--approve', '--yes'];
  await run(FLEET, 'request', 'restore', STUCK_STACK, ...flags);
  // The first pass fails the restore and its rollback, and the second tries the rollback again. Each exits with 1.
  for (let pass = 0; pass < 2; pass++)
    await windlass('run', '--once').catch((error) => (error.code === 1 ? '' : Promise.reject(error)));
}

async function describeEngine(): Promise<EngineObjects> {
  const list = async (...args: string[]): Promise<string[]> =>
    (await docker(...args, '--quiet', '--filter', `name=^${STUCK_STACK}[-_]`)).split('\n').filter(Boolean);
  const volumes = [];
  for (const name of await list('volume', 'ls')) {
    const [{ Labels, CreatedAt, Mountpoint }] = JSON.parse(await docker('volume', 'inspect', name));
    const note = existsSync(Mountpoint) ? readFileSync(join(Mountpoint, 'note'), 'utf8') : null;
    volumes.push({ name, labels: Labels ?? {}, createdAt: CreatedAt, note });
  }
  const containers = [];
  for (const id of await list('ps', '--all', '--no-trunc')) {
    const [{ Name, Image, Config, HostConfig, Mounts, State }] = JSON.parse(await docker('inspect', id));
    containers.push({
      id,
      name: Name.slice(1),
      imageId: Image,
      labels: Config.Labels,
      restart: HostConfig.RestartPolicy.Name,
      volume: Mounts[0].Name,
      isRunning: State.Running,
    });
  }
  return { recordedAtMs: Date.now(), volumes, containers };
}

mkdirSync(FOLDER);
try {
  await createInstallation();
  await failRestore();
  writeFiles(FOLDER, {
    'request.json': await windlass('requests', 'stuck', '-o', 'json'),
    'engine.json': JSON.stringify(await describeEngine(), null, 2),
  });
  // The reserve holds only random bytes, which would enlarge the fixture.
  rmSync(join(FOLDER, 'state/reserve'), { force: true });
  const paths = ['windlass.yaml', 'request.json', 'engine.json', 'fleet', 'state'];
  await exec(FOLDER, 'tar', ['--numeric-owner', '-czf', target, ...paths]);
} finally {
  removeStuckStack(join(FOLDER, 'state'));
  rmSync(FOLDER, { recursive: true, force: true });
}
