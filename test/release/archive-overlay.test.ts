// Archives of a stack that takes its values and data from the host, on the real engine.
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import type { DependencyOptions } from '../../src/bootstrap/options.ts';
import { findResticLocation, listManifestBlobs } from '../../src/core/archive/manifest.ts';
import { readArchive, readArchiveBlob } from '../../src/operations/archive/read-archive.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { drill } from '../../src/operations/restore/drill/drill.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-sealed';
const { signal } = new AbortController();
const fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
const overlay = join(fleet.dir, 'overlay');
const opened: OpenDependencies[] = [];
const ARCHIVED = 'fleet-old private-a-old private-b-old private-c-old private-d-old private-d-old rows-old';
let ctx: OperationContext;
let archive: string;

function writeHostFiles(version: string): void {
  for (const [path, text] of Object.entries({
    'a/b/shop/prod.env': `A=private-a-${version}`,
    'global.env': `B=private-b-${version}`,
    'service.env': `C=private-c-${version}`,
    'a/b/shop/data/key[1]': `private-d-${version}`,
    'a/b/shop/data/rows': `rows-${version}`,
    'a/b/shop/acme.json': version,
  })) {
    mkdirSync(dirname(join(overlay, path)), { recursive: true });
    writeFileSync(join(overlay, path), `${text}\n`);
  }
}

const fleetFile = (version: string) => ({
  'fleet.yaml': `apiVersion: windlass/v1\nkind: Fleet\nvars: { F: fleet-${version} }\n`,
});

const readValues = (stack: string): string =>
  docker('exec', `${stack}-web-1`, 'sh', '-c', 'echo $VALUES $C $(cat /run/secrets/key /data/key* /data/rows)');

async function open(options: Partial<DependencyOptions>): Promise<OperationContext> {
  const source = { name: 'main', url: fleet.bare, ref: 'main' };
  const deps = await openDependencies({ stateDir: fleet.state, source, settleMs: 100, settleSamples: 1, ...options });
  opened.push(deps);
  return createAppContext(deps);
}

async function runCli(...args: string[]): Promise<void> {
  const { code, out, err } = await fleet.windlass(...args, '--overlay', overlay);
  expect(code, out + err).toBe(0);
}

async function restoreAs(target: string, context = ctx): Promise<void> {
  const planned = await planRestore(context, { stack: STACK, target, archive }, signal);
  if (planned.kind === 'wait') throw new Error(planned.why);
  expect(JSON.stringify(planned)).not.toContain('private-');
  await restore(context, planned.plan, {
    signal,
    backup: async (stack, purpose) => (await backup(context, stack, { signal, purpose, isNested: true })).archive,
  });
}

/** Returns a tar of all that a snapshot holds. `backups extract` would add the sealed files in plaintext. */
function dumpSnapshot(snapshot: string): Buffer {
  const repository = ['--repo', join(fleet.state, 'archives/restic-nodes/local'), '--insecure-no-password'];
  return execFileSync('restic', [...repository, '--no-cache', '--no-lock', 'dump', snapshot, '/']);
}

async function expectSealed(id: string): Promise<void> {
  const archives = ctx.deps.archives!;
  const read = await readArchive(archives, id);
  let content = JSON.stringify(read.manifest);
  for (const { digest, sizeBytes } of listManifestBlobs(read)) {
    const location = findResticLocation(read, digest);
    content += location ? dumpSnapshot(location.snapshot) : await readArchiveBlob(archives.store, digest, sizeBytes);
  }
  expect(read.manifest.payloads.filter(({ restic }) => !restic)).toEqual([]);
  expect(content).toContain('rows-old');
  expect(content).not.toContain('private-');
  expect(read.manifest.notCaptured).toEqual([]);
}

beforeAll(async () => {
  fleet.owns(STACK, ...['root', 'root-drill', 'copy', 'drill', 'bare'].map((suffix) => `${STACK}-${suffix}`));
  fleet.removeLeftovers();
  writeHostFiles('old');
  const service = 'image: windlass-test/busybox:1, command: sleep 1d, stop_grace_period: 0s, network_mode: none';
  fleet.push({
    ...fleetFile('old'),
    'compose.yaml': `name: ${STACK}-root\nservices: { web: { ${service} } }\n`,
    [`stacks/${STACK}.yaml`]: `apiVersion: windlass/v1
kind: Stack
name: ${STACK}
files: [../a/b/shop/base.yaml, ../a/b/shop/prod.yaml]
envFiles: [../a/b/shop/prod.env, ${overlay}/global.env]
profiles: [live]
dependsOn: [${STACK}-root]
`,
    'a/b/shop/acme.json': '',
    'a/b/shop/base.yaml': `services: { web: { ${service} } }\n`,
    'a/b/shop/prod.yaml': `x-env: &env [${overlay}/service.env]
services:
  web:
    profiles: [live]
    environment: { VALUES: $F $A $B }
    env_file: *env
    secrets: [key]
    volumes: [./data:/data, ./acme.json:/acme.json]
secrets: { key: { file: "./data/key[1]" } }
`,
  });
  await runCli('apply', `${STACK}-root`, STACK, '--yes');
  ctx = await open({ overlay });
  ({ archive } = await backup(ctx, STACK, { signal }));
  writeHostFiles('new');
  fleet.push(fleetFile('new'));
  await runCli('apply', '--yes');
});

afterAll(async () => {
  for (const deps of opened) await deps.close();
  await fleet.dispose();
});

it('contains the data but no plaintext from host files', () => expectSealed(archive));

it('gives a copy the archived values and data of its own', async () => {
  await restoreAs(`${STACK}-copy`);
  expect(readValues(`${STACK}-copy`)).toBe(ARCHIVED);
  expect(docker('inspect', '--format={{json .Mounts}}', `${STACK}-copy-web-1`)).not.toContain(overlay);
});

it('passes a drill, as does the root project', async () => {
  await backup(ctx, `${STACK}-root`, { signal });
  for (const stack of [STACK, `${STACK}-root`]) expect((await drill(ctx, stack, { signal })).outcome).toBe('verified');
});

it('restores the data in the overlay but not its host files, and seals the files again in the next backup', async () => {
  await restoreAs(STACK);
  expect(readValues(STACK)).toBe(ARCHIVED.replace('private-d-old rows', 'private-d-new rows'));
  const read = (path: string): string => readFileSync(join(overlay, 'a/b/shop', path), 'utf8');
  expect(['data/rows', 'acme.json', 'data/key[1]'].map(read)).toEqual(['rows-old\n', 'old\n', 'private-d-new\n']);
  expect(ctx.deps.state.volume.retained.list()).toHaveLength(2);
  ({ archive } = await backup(ctx, STACK, { signal }));
  await expectSealed(archive);
});

it('heals and backs up a copy without the archive that it came from', async () => {
  const [store, away, copy] = [join(fleet.state, 'archives'), join(fleet.dir, 'away'), `${STACK}-copy`];
  const config = join(fleet.dir, 'other-store.yaml');
  const archives = { directory: join(fleet.dir, 'other-store') };
  mkdirSync(archives.directory);
  writeFileSync(config, JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', archives }));
  renameSync(store, away);
  onTestFinished(() => renameSync(away, store));
  // Later commands would otherwise follow the settings of this pass.
  onTestFinished(() => rmSync(join(fleet.state, 'settings.json'), { force: true }));
  docker('rm', '--force', `${copy}-web-1`);
  await runCli('run', '--once', '--config', config);
  expect(readValues(copy)).toBe(ARCHIVED);
  await runCli('backup', copy, '--config', config);
});

it('keeps the restored data and reads the host files once it follows git again', async () => {
  await runCli('resume', STACK);
  await runCli('apply', STACK, '--yes');
  expect(readValues(STACK)).toBe(
    'fleet-new private-a-new private-b-new private-c-new private-d-new private-d-new rows-old',
  );
});

it('restores on a machine that has only the archive and the age key', async () => {
  rmSync(overlay, { recursive: true });
  const stateDir = join(fleet.dir, 'bare-state');
  mkdirSync(stateDir);
  copyFileSync(join(fleet.state, 'age.key'), join(stateDir, 'age.key'));
  const { deps } = await open({ stateDir });
  const bare = createAppContext({ ...deps, source: opened.at(-1)!.source, archives: ctx.deps.archives });
  await restoreAs(`${STACK}-bare`, bare);
  expect(readValues(`${STACK}-bare`)).toBe(ARCHIVED);
  expect(statSync(join(stateDir, 'stacks', `${STACK}-bare`)).mode & 0o777).toBe(0o700);
});
