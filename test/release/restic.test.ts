// Backs up a stack to restic and restores it, through the CLI on a real engine. It covers deduplication, a killed
// backup, an outdated restic and a damaged pack.

import { execFileSync } from 'node:child_process';
import { createCipheriv, createHash } from 'node:crypto';
import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { buildTarCreateArguments } from '../../src/adapters/payload/tar-command.ts';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { readManifest } from '../../src/core/archive/manifest.ts';
import type { PayloadRecord } from '../../src/core/archive/payload.ts';
import { Fault } from '../../src/core/fault.ts';
import { readArchive } from '../../src/operations/archive/read-archive.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { buildTar, file, folder, type TarEntrySpec } from '../adapters/payload/tar-builder.ts';
import { fakeRestic, makeWorld, type ResticWorld } from '../adapters/restic/real-restic.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-restic';
const COPY = 'wlt-restic-copy';
const WEB = `${STACK}-web-1`;
const never = new AbortController().signal;
/** This is large enough to kill a backup while it runs. */
const LARGE_BYTES = 48_000_000;

const TREE: readonly TarEntrySpec[] = [
  folder('./', { mode: 0o700, uid: 26, gid: 26 }),
  file('./-dash', 'd', { uid: 999, gid: 999, mode: 0o600 }),
  folder('./empty/', { mode: 0o1777, uid: 65534, gid: 65534 }),
  file('./new\nline', 'n', { uid: 999 }),
  file('./run', '#!/bin/sh\n', { mode: 0o6755, uid: 0, gid: 26 }),
  { path: './run-too', type: '1', link: './run', mode: 0o6755, gid: 26 },
  { path: './planted', type: '2', link: '/etc/passwd', mode: 0o777, uid: 999 },
  { path: './planted-folder', type: '2', link: '../../../../etc', mode: 0o777, uid: 999 },
  { path: './fifo', type: '6', mode: 0o600, uid: 999 },
  file('./tagged', 'x', {
    pax: [
      ['SCHILY.xattr.user.origin', 'here'],
      ['SCHILY.xattr.security.capability', Buffer.from('0100000200200000000000000000000000000000', 'hex')],
      ['mtime', '1650000000.123456789'],
    ],
  }),
  file('./ünï 日本', 'u', { uid: 65534, gid: 65534 }),
  { path: Buffer.from([0x2e, 0x2f, 0x6c, 0xe4, 0x74]), content: 'latin' },
];

let fleet: Fleet;
let world: ResticWorld;
let deps: OpenDependencies;
let ctx: OperationContext;

const runWindlass = async (...args: string[]): Promise<string> => {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, `${args.join(' ')}: ${out}${err}`).toBe(0);
  return out.trim();
};
async function readPayloads(id: string): Promise<readonly PayloadRecord[]> {
  const read = readManifest((await deps.archives!.store.manifest(id)).bytes);
  return read.kind === 'archive' ? read.manifest.payloads : [];
}
const archives = async (): Promise<number> => (await deps.archives!.store.list()).length;
const mountpoint = (volume: string): string => docker('volume', 'inspect', '--format', '{{.Mountpoint}}', volume);
const snapshots = (): number => (JSON.parse(world.restic('snapshots', '--json')) as unknown[]).length;

function hashFolder(path: string): string {
  const tar = execFileSync('tar', buildTarCreateArguments(path, []), {
    maxBuffer: 2 * LARGE_BYTES,
    env: { LC_ALL: 'C', PATH: process.env['PATH'] },
  });
  return createHash('sha256').update(tar).digest('hex');
}

function filesBelow(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}
const sizeBelow = (folder: string): number => filesBelow(folder).reduce((sum, path) => sum + statSync(path).size, 0);

/** Returns deterministic data that restic cannot deduplicate. */
const noise = (sizeBytes: number): Buffer =>
  createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(sizeBytes));

beforeAll(async () => {
  world = makeWorld();
  fleet = new Fleet({ settings: PROTECTED });
  fleet.owns(STACK, COPY);
  fleet.removeLeftovers();
  writeFileSync(
    join(fleet.dir, 'windlass.yaml'),
    `apiVersion: windlass/v1
kind: Controller
archives:
  restic:
    repository: ${world.repository}
    passwordFile: ${world.passwordFile}
`,
  );
  fleet.push({
    // The tests ask whether a backup has stopped, killed and restarted the service.
    [`stacks/${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nbackup: { quiesce: { web: stop } }\n',
    [`stacks/${STACK}/compose.yaml`]: `services:
  web:
    image: windlass-test/busybox:1
    command: sleep 1d
    user: "0"
    stop_grace_period: 0s
    volumes: [data:/data]
volumes: { data: {} }
`,
  });
  await runWindlass('apply', '--yes');
  const path = mountpoint(`${STACK}_data`);
  execFileSync('tar', ['-x', '-C', path, '--xattrs', '--xattrs-include=*', '--numeric-owner', '-p'], {
    input: buildTar(TREE),
  });
  writeFileSync(join(path, 'large'), noise(LARGE_BYTES));
  deps = await openDependencies({
    stateDir: fleet.state,
    source: { name: 'main', url: fleet.bare, ref: 'main' },
    settleMs: 500,
    settleSamples: 2,
    archives: { restic: { repository: world.repository, passwordFile: world.passwordFile } },
  });
  ctx = createAppContext(deps);
  await deps.source.fetch();
});
afterAll(async () => {
  await deps?.close();
  await fleet?.dispose();
  world?.dispose();
});

describe('a stack with data in restic', () => {
  let first = '';
  let firstHash = '';

  it('is backed up to restic, with full IDs in the manifest and no payload in the store', async () => {
    first = await runWindlass('backup', STACK);
    firstHash = hashFolder(mountpoint(`${STACK}_data`));
    const [payload] = await readPayloads(first);
    const { node, external, ...ids } = payload!.restic!;
    expect(payload).toMatchObject({ format: 'restic', plainDigest: ids.tree });
    expect(node).toBe('local');
    expect(external).toBe(true);
    for (const id of Object.values(ids)) expect(id).toMatch(/^[0-9a-f]{64}$/);
    expect(sizeBelow(join(fleet.state, 'archives'))).toBeLessThan(1_000_000);
    expect(inspect(WEB).State.Status).toBe('running');
    await runWindlass('backups', 'verify', first);
  });

  it('gives one file back, with and without Windlass, but not into the live volume', async () => {
    const [live, to] = [mountpoint(`${STACK}_data`), join(world.dir, 'rescued')];
    await runWindlass('backups', 'extract', first, 'data/run-too', '--to', to);
    expect(readFileSync(join(to, 'run-too'), 'utf8')).toBe('#!/bin/sh\n');
    expect((await fleet.windlass('backups', 'extract', first, 'data/run', '--to', join(live, 'empty'))).code).toBe(3);
    const [payload] = await readPayloads(first);
    const [, command = ''] =
      /^restic +volume data: (.*) FOLDER$/m.exec(await runWindlass('backups', 'show', first)) ?? [];
    const [program = '', ...args] = command.split(' ');
    execFileSync(program, [...args, to, '--no-cache', '--include', '/run']);
    expect(readFileSync(join(to, 'run'), 'utf8')).toBe('#!/bin/sh\n');
    // Its `sleep` ignores SIGTERM.
    expect(payload!.killed).toEqual(['web']);
  });

  it('needs almost no space for a second backup', async () => {
    const before = sizeBelow(world.repository);
    const second = await runWindlass('backup', STACK);
    expect(second).not.toBe(first);
    expect((await readPayloads(second))[0]!.blob).toEqual((await readPayloads(first))[0]!.blob);
    expect(sizeBelow(world.repository) - before).toBeLessThan(50_000);
  });

  it('lists no archive for a killed backup, and backs up again afterwards', async () => {
    const count = await archives();
    writeFileSync(join(mountpoint(`${STACK}_data`), 'large'), noise(LARGE_BYTES).reverse());
    const locks = join(world.repository, 'locks');
    await fleet.killed(['backup', STACK], () => readdirSync(locks).length > 0);
    expect(await archives()).toBe(count);
    const after = await runWindlass('backup', STACK);
    expect(inspect(WEB).State.Status).toBe('running');
    expect(await archives()).toBe(count + 1);
    await runWindlass('backups', 'extract', after, 'data/large', '--to', world.dir);
    expect(readFileSync(join(world.dir, 'large')).equals(noise(LARGE_BYTES).reverse())).toBe(true);
    await runWindlass('backups', 'prune', '--yes');
    // Only the snapshots that archives reference remain.
    expect(snapshots()).toBe(count + 1);
    await runWindlass('backups', 'verify', first, after);
  });

  it('is restored as it was: owners, modes, links, attributes and every byte', async () => {
    const result = await planRestore(ctx, { stack: STACK, archive: first, target: COPY }, never);
    if (result.kind === 'wait') throw new Error(result.why);
    await restore(ctx, result.plan, {
      signal: never,
      backup: () => Promise.reject(new Error('nothing lives there')),
      id: 'copy',
    });
    const path = mountpoint(`${COPY}_data`);
    expect(hashFolder(path)).toBe(firstHash);
    const { uid, gid, mode } = statSync(path);
    expect([uid, gid, mode & 0o7777]).toEqual([26, 26, 0o700]);
    expect(statSync(join(path, 'run')).ino).toBe(statSync(join(path, 'run-too')).ino);
    expect(statSync(join(path, 'run')).mode & 0o7777).toBe(0o6755);
  });

  it('is neither stopped nor backed up when restic is too old', async () => {
    const [count, started] = [await archives(), inspect(WEB).State.StartedAt];
    const bin = join(world.dir, 'bin');
    mkdirSync(bin);
    const fake = fakeRestic(
      bin,
      `echo "$@" >> ${world.dir}/asked; echo "restic 0.14.0 compiled with go1.19.8 on linux/amd64"`,
    );
    execFileSync('mv', [fake, join(bin, 'restic')]);
    const path = process.env['PATH'];
    process.env['PATH'] = `${bin}:${path}`;
    try {
      const { code, err } = await fleet.windlass('backup', STACK);
      expect([code, err]).toEqual([1, expect.stringMatching(/RESTIC_UNFIT.*restic 0\.14[\s\S]*help .*restic 0\.18/)]);
    } finally {
      process.env['PATH'] = path;
    }
    expect(readFileSync(join(world.dir, 'asked'), 'utf8')).toBe('version\n');
    expect(await archives()).toBe(count);
    expect(inspect(WEB).State.StartedAt).toBe(started);
  });

  it('fails to restore from a damaged pack before anything is changed', async () => {
    const volumes = docker('volume', 'ls', '-q', '--filter', `name=${STACK}`);
    const packs = filesBelow(join(world.repository, 'data'));
    for (const pack of packs) {
      const bytes = readFileSync(pack);
      bytes[bytes.length >> 1]! ^= 1;
      chmodSync(pack, 0o600);
      writeFileSync(pack, bytes);
    }
    const refused = await planRestore(ctx, { stack: STACK, archive: first }, never).catch((error: unknown) => error);
    expect(refused).toBeInstanceOf(Fault);
    expect((refused as Fault).code).toBe('ARCHIVE_DAMAGED');
    expect(docker('volume', 'ls', '-q', '--filter', `name=${STACK}`)).toBe(volumes);
    expect(inspect(WEB).State.Status).toBe('running');
    const { code, out, err } = await fleet.windlass('backups', 'verify', first);
    expect([code, out + err]).toEqual([1, expect.stringMatching(/damaged/)]);
  });

  it('uses a repository inside the store when none is configured, and asks for the old one', async () => {
    const without = await openDependencies({
      stateDir: join(fleet.dir, 'state'),
      source: { name: 'main', url: fleet.bare, ref: 'main' },
    });
    try {
      const { archive } = await backup(createAppContext(without), STACK, { signal: never, isNested: true });
      const { manifest } = await readArchive(without.archives!, archive);
      await expect(without.archives!.store.verify(first)).rejects.toMatchObject({ code: 'REPOSITORY_REFUSED' });
      expect(manifest.payloads.map(({ restic }) => restic?.node)).toContain('local');
    } finally {
      await without.close();
    }
  });
});
