// Tests on the simulator which mounts a backup reads, and how it classifies the others.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { resolveBackupSettings } from '../../../src/operations/archive/backup-settings.ts';
import { planCapture } from '../../../src/operations/backup/capture/plan-capture.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { loadDeployedSubject } from '../../../src/operations/hooks/load-revision.ts';
import { getTreeDir } from '../../../src/operations/stack-paths.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();
const IMAGE = 'windlass-test/busybox:1';
let sim: SimEnvironment;
let host: string;

beforeEach(() => {
  sim = new SimEnvironment();
  new SimArchives(sim);
  host = mkdtempSync(join(tmpdir(), 'wlt-host-'));
  for (const folder of ['allowed/data', 'other']) mkdirSync(join(host, folder), { recursive: true });
});

afterEach(() => {
  sim.dispose();
  rmSync(host, { recursive: true });
});

async function deploy(mounts: readonly string[], backup: object = {}, services = ''): Promise<void> {
  sim.source.push({
    'shop/compose.yaml': `services:
  app: { image: ${IMAGE}, volumes: ${JSON.stringify(mounts)} }
  ${services}
volumes: { data: {}, uploads: {} }
`,
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nbackup: ${JSON.stringify(backup)}\n`,
    'shop/app.ini': 'as in git',
  });
  await sim.apply();
}

async function plan(purpose: 'backup' | 'safety' = 'backup') {
  const settings = { ...sim.deps.settings, hostRoots: [join(host, 'allowed')] };
  const ctx = new OperationContext({ ...sim.deps, settings });
  const subject = await sim.run(loadDeployedSubject(ctx, sim.deps.store.applied('shop')!, signal));
  const backup = await resolveBackupSettings(ctx, subject.stack, purpose !== 'backup');
  const { mounts, captured } = await sim.run(planCapture(ctx, subject, backup, purpose, signal));
  return {
    verdicts: Object.fromEntries(mounts.map(({ target, status, reason }) => [target, `${status} ${reason}`])),
    paths: captured.filter(({ source }) => source.kind !== 'volume'),
    captured,
  };
}

it('reads a host path only if both the stack and the controller name it', async () => {
  symlinkSync(join(host, 'other'), join(host, 'allowed/link'));
  const paths = ['allowed/data', 'allowed/link', 'other'].map((path) => join(host, path));
  const mounts = [...paths.map((path, index) => `${path}:/${index}`), `${sim.deps.settings.stateDir}:/state`];
  await deploy(mounts);
  expect(new Set(Object.values((await plan()).verdicts))).toEqual(new Set(['uncovered not-included']));
  await deploy(mounts, { hostPaths: [host, sim.deps.settings.stateDir] });
  const { verdicts, paths: read } = await plan();
  expect(verdicts).toEqual({
    '/0': 'captured archived',
    '/1': 'uncovered root-not-allowed',
    '/2': 'uncovered root-not-allowed',
    '/state': 'uncovered holds-state',
  });
  expect(read.map(({ identity }) => identity)).toEqual([{ kind: 'host', name: paths[0] }]);
});

it('leaves an excluded host path out of a cold backup too', async () => {
  await deploy([`${host}/allowed/data:/data`], { hostPaths: [host], volumes: { exclude: [`${host}/allowed/*`] } });
  expect(await plan('safety')).toMatchObject({ verdicts: { '/data': 'excluded excluded' }, paths: [] });
});

it('lists neither sockets, devices nor read-only mounts', async () => {
  await deploy(['/var/run/docker.sock:/var/run/docker.sock', '/dev/null:/null', `${host}/other:/media:ro`]);
  expect((await plan()).verdicts).toEqual({});
});

it('counts as writers only the services with a writable mount of the data or of a part of it', async () => {
  const others = [
    `reader: { image: ${IMAGE}, volumes: ['./files:/files:ro', 'data:/data:ro'] }`,
    `thumbs: { image: ${IMAGE}, volumes: ['./files/thumbs:/thumbs'] }`,
  ];
  await deploy(['./files:/files:ro', 'data:/data', './app.ini:/app.ini'], {}, others.join('\n  '));
  const { captured } = await plan();
  expect(Object.fromEntries(captured.map(({ identity, services }) => [identity.name, services]))).toMatchObject({
    data: ['app'],
    'shop/files': ['thumbs'],
    // No service has changed this file from git.
    'shop/app.ini': [],
  });
});

it('reads a folder once, without an excluded mount in it and without following a link in it', async () => {
  const mounts = ['./files:/files', './files/in:/in', './files/cache:/cache', './files/link:/link'];
  await deploy(mounts, { volumes: { exclude: ['./files/cache'] } });
  const files = join(getTreeDir(sim.deps.settings.stateDir, 'shop'), 'shop/files');
  mkdirSync(files, { recursive: true });
  rmSync(join(files, 'link'), { recursive: true, force: true });
  symlinkSync(join(host, 'other'), join(files, 'link'));
  const { verdicts, paths } = await plan();
  expect(verdicts).toEqual({
    '/files': 'captured archived',
    '/in': 'captured in-folder',
    '/cache': 'excluded excluded',
    '/link': 'uncovered behind-link',
  });
  expect(paths).toMatchObject([{ identity: { name: 'shop/files' }, exclude: ['cache'] }]);
});
