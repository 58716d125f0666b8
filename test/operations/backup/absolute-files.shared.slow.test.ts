// Backups and restores of the secrets and configs that a stack mounts by an absolute path, on the simulator.
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { checkBackups } from '../../../src/app/system/doctor/backup-check.ts';
import { listMountSources } from '../../../src/core/render/mounts/mount-sources.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { readAbsoluteBytes } from '../../../src/operations/archive/read-absolute-files.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { loadDeployedSubject } from '../../../src/operations/hooks/load-revision.ts';
import { planPartialRestore } from '../../../src/operations/restore/partial/plan-partial.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { type BackupDependencies, listStackRoots } from '../../../src/operations/self-backup/collect-setup.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

let world: RestoreWorld;
let host: string;
const onHost = (path: string): string => join(host, path);

beforeEach(() => {
  world = new RestoreWorld();
  host = mkdtempSync(join(tmpdir(), 'wlt-keys-'));
  for (const folder of ['allowed', 'allowed-not']) {
    mkdirSync(onHost(folder));
    writeFileSync(onHost(`${folder}/key`), 'the-first-key');
  }
  symlinkSync(onHost('allowed-not'), onHost('allowed/out'));
  symlinkSync(onHost('allowed/key'), onHost('allowed-not/in'));
  symlinkSync(world.sim.dir, onHost('allowed/state'));
  writeFileSync(join(world.sim.dir, 'age.key'), 'the-controller-key');
  world.sim.useOverlay(null, [onHost('allowed'), world.sim.dir]);
  world.restart();
});
afterEach(() => {
  world.sim.dispose();
  rmSync(host, { recursive: true });
});

async function deploy(path: string, section = 'secrets'): Promise<void> {
  const web = {
    image: 'windlass-test/busybox:1',
    volumes: ['data:/data'],
    [section]: [{ source: 'key', target: '/key' }],
  };
  const project = { services: { web }, volumes: { data: {} }, [section]: { key: { file: onHost(path) } } };
  world.sim.source.push({ 'shop/compose.yaml': JSON.stringify(project) });
  expect((await world.sim.apply()).failures).toEqual(new Map());
}

async function backUp(): Promise<{ archive: string; hostFiles: string[] }> {
  const { archive } = await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
  const { files } = (await new ArchiveCatalog(world.ctx.deps).show(archive)).read.manifest as {
    files: { path: string }[];
  };
  return { archive, hostFiles: files.map(({ path }) => path).filter((path) => path.includes(host)) };
}

/** Returns the file that the restored stack mounts. */
async function restoreKey(archive: string): Promise<string> {
  const { sim, ctx } = world;
  const { plan } = await sim.run(planRestore(ctx, { stack: 'shop', archive, safety: 'none' }, never));
  await sim.run(restore(ctx, plan, { id: archive.slice(0, 8), signal: never, backup: async () => archive }));
  const { resolved } = await sim.run(loadDeployedSubject(ctx, ctx.deps.store.applied('shop')!, never));
  return listMountSources(await sim.run(resolved.project(never)))[0]!.path;
}

const listGaps = async () => (await checkBackups(world.ctx)).filter(({ says }) => says.includes(host));

it.each(['allowed/key', 'allowed-not/in'])('seals %s, and mounts the same file after a restore', async (path) => {
  await deploy(path);
  const { archive, hostFiles } = await backUp();
  expect(hostFiles).toEqual([`.windlass-sealed/.windlass-host${onHost(path)}`]);
  expect(await listGaps()).toEqual([]);
  expect(await restoreKey(archive)).toBe(onHost(path));
});

it.each(['allowed-not/key', 'allowed/out/key', 'allowed/state/age.key'])('leaves out %s, and warns', async (path) => {
  await deploy(path);
  expect((await backUp()).hostFiles).toEqual([]);
  expect(await listGaps()).toMatchObject([{ ok: true, warning: true }]);
});

it.each(['secrets', 'configs'])(
  'brings back a lost file of `%s`, also from a backup of the restored stack',
  async (section) => {
    await deploy('allowed/key', section);
    const first = await backUp();
    rmSync(onHost('allowed/key'));
    expect(readFileSync(await restoreKey(first.archive), 'utf8')).toBe('the-first-key');
    const second = await backUp();
    expect(second.hostFiles).toEqual(first.hostFiles);
    expect(readFileSync(await restoreKey(second.archive), 'utf8')).toBe('the-first-key');
    expect(existsSync(onHost('allowed/key'))).toBe(false);
  },
);

it('stops no service whose file is lost, and keeps that file in its backups', async () => {
  await deploy('allowed/key');
  await backUp();
  rmSync(onHost('allowed/key'));
  const start = vi.spyOn(world.sim.world.engine, 'start');
  const { archive } = await backUp();
  expect(start).not.toHaveBeenCalled();
  const partial = await world.sim.run(planPartialRestore(world.ctx, { stack: 'shop', archive, only: ['data'] }, never));
  expect(partial).toEqual({ kind: 'wait', why: expect.stringContaining(onHost('allowed/key')) });
  expect(readFileSync(await restoreKey(archive), 'utf8')).toBe('the-first-key');
});

it("does not overwrite the host's newer file", async () => {
  await deploy('allowed/key');
  const { archive } = await backUp();
  writeFileSync(onHost('allowed/key'), 'the-second-key');
  expect(readFileSync(await restoreKey(archive), 'utf8')).toBe('the-first-key');
  expect(readFileSync(onHost('allowed/key'), 'utf8')).toBe('the-second-key');
});

it('finds the file of a stack that an earlier release has resolved', async () => {
  await deploy('allowed/key');
  const { resolveMetadata } = world.ctx.deps.state.stack;
  const { absoluteFiles: _files, resultVersion: _version, ...earlier } = resolveMetadata.get('shop')!;
  resolveMetadata.put('shop', earlier);
  world.restart();
  expect((await backUp()).hostFiles).toHaveLength(1);
});

it("puts the file into the controller's own backup", async () => {
  await deploy('allowed/key');
  const deps = { ...world.ctx.deps, installation: { layout: { overlay: null, workDir: host } } } as BackupDependencies;
  const roots = await listStackRoots(deps, {
    apiVersion: 'windlass/v1',
    kind: 'Controller',
    envFileDirectories: ['allowed'],
  });
  expect(roots).toEqual([{ path: onHost('allowed/key'), within: [onHost('allowed')] }]);
});

it("does not read the controller's age key in an allowed folder", async () => {
  const readSettings = async () => ({ config: { vault: { identityFile: 'allowed-not/in' } } });
  const installation = { layout: { workDir: host }, keyFiles: [] as readonly string[], readSettings };
  const deps = { ...world.ctx.deps, installation } as BackupDependencies;
  expect(await readAbsoluteBytes(deps, onHost('allowed/key'))).toBeNull();
});

it('reads below archives.hostRoots', async () => {
  const { deps } = world.ctx.withHostRoots([onHost('allowed-not')]);
  expect(await readAbsoluteBytes(deps, onHost('allowed-not/key'))).toHaveLength(13);
});

it("does not take the controller's file for one that a remote node lacks", async () => {
  const { hostFiles } = world.sim;
  const node = { stat: async () => null, inspect: async () => null, async *walk() {} };
  vi.spyOn(hostFiles, 'getSides').mockResolvedValue({ controller: hostFiles, node });
  expect(await readAbsoluteBytes(world.ctx.deps, onHost('allowed/key'))).toBeNull();
});
