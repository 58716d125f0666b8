// Holds tar and restic to the same results for odd names, extended attributes and excludes, between real file systems.
// GNU tar and find judge the restored files.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { openApiClient } from '../../src/adapters/docker/api/client.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { createLayoutReader } from '../../src/adapters/docker/engine-layout.ts';
import { HelperContainers } from '../../src/adapters/docker/helper/helper-containers.ts';
import { HelperImage } from '../../src/adapters/docker/helper/helper-image.ts';
import { openPayloads } from '../../src/adapters/payload/payloads.ts';
import { toHostPath } from '../../src/adapters/payload/staging/scan-tree.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { readWholeSnapshot } from '../../src/adapters/restic/in-store/verify-snapshot.ts';
import { normalizeEntryName, TarListing } from '../../src/core/archive/tar-listing.ts';
import type { Payloads, PayloadWritten } from '../../src/ports/payloads.ts';
import type { RepositoryFiles } from '../../src/ports/trees.ts';
import { EXCLUDE_CASES, listKept, ODD_FILES, ODD_FOLDERS } from '../adapters/payload/exclude-cases.ts';
import { buildAcl } from '../adapters/payload/odd-tree.ts';
import { buildTar, file, folder, type TarEntrySpec } from '../adapters/payload/tar-builder.ts';
import { createEmptyRepository } from '../adapters/restic/node/empty-repository.ts';

const { signal } = new AbortController();
const root = mkdtempSync(join(tmpdir(), 'wlt-formats-'));
const host = resolveEngineHost(process.env);
const client = openApiClient(host, { deadlineMs: 60_000, maxBytes: 4 * 1024 * 1024, maxSockets: 8 });
const image = new HelperImage({ client, run, node: 'local', configured: null });
const helpers = new HelperContainers(client, image, '', () => false);
const node = { name: 'local', helpers, sharesFileSystem: async () => true, readLayout: createLayoutReader(client) };
const open = (transport: 'host-path' | 'helper-container'): Payloads =>
  openPayloads({ host, programs: { run, spawnStream }, helperImage: null, node, transports: [transport] });
const [direct, throughHelper] = [open('host-path'), open('helper-container')];
const [spawned, opened] = [vi.spyOn(helpers, 'spawn'), vi.spyOn(helpers, 'openData')];
const mounts: string[] = [];
let files: RepositoryFiles;
let count = 0;

type Disk = 'btrfs' | 'ext4' | 'ramfs' | 'small';
type Restore = (path: string) => Promise<PayloadWritten>;

const at = (path: string) => ({ kind: 'folder', path, within: root }) as const;
const newPath = (disk: Disk): string => join(root, disk, `folder-${++count}`);
const tar = (args: readonly string[], input?: Buffer): Buffer =>
  execFileSync('tar', ['--numeric-owner', '--xattrs', '--xattrs-include=*', ...args], { input, maxBuffer: 2 ** 26 });

function mount(disk: Disk, mkfs: readonly string[] | null, size = ''): void {
  const [path, imageFile] = [join(root, disk), join(root, `${disk}.img`)];
  mkdirSync(path);
  if (mkfs) {
    execFileSync('truncate', ['-s', size, imageFile]);
    execFileSync(mkfs[0]!, [...mkfs.slice(1), '-q', imageFile], { stdio: 'pipe' });
  }
  execFileSync('mount', mkfs ? ['-o', 'loop', imageFile, path] : ['-t', disk, disk, path]);
  mounts.push(path);
}

function create(entries: readonly TarEntrySpec[]): string {
  const path = newPath('btrfs');
  mkdirSync(path);
  tar(['-xp', '-C', path], buildTar(entries));
  return path;
}

/** Returns each entry's type, owner, mode, time, link target and content, and one line for each attribute. */
function inspect(path: string): { entries: string[]; attributes: string[] } {
  const [entries, attributes]: [string[], string[]] = [[], []];
  new TarListing({
    onEntry({ attributes: found, ...entry }) {
      entries.push(JSON.stringify(entry));
      for (const [name, value] of found) attributes.push(`${normalizeEntryName(entry.path)} ${name.slice(6)} ${value}`);
    },
    onContent: (bytes) => void entries.push(bytes.toString('latin1')),
  }).write(tar(['-c', '--format=posix', '--sort=name', '-C', path, '.']));
  return { entries, attributes };
}

const listPaths = (path: string): string[] =>
  execFileSync('find', [path, '-mindepth', '1', '-printf', '%P\\0']).toString('latin1').split('\0').slice(0, -1).sort();

const hasWrittenAsAdmin = (): boolean =>
  [...spawned.mock.calls, ...opened.mock.calls].some(
    ([{ capabilities, binds }]) => capabilities.includes('SYS_ADMIN') && binds[0]?.readOnly === false,
  );

/** The end of the stack trace with which restic 0.18 sometimes crashes, instead of saying that tar refuses an attribute. */
const CRASH = `created by github.com/restic/restic/internal/dump.(*Dumper).DumpTree in goroutine 1
\tgithub.com/restic/restic/internal/dump/common.go:38 +0x16e`;

const spawnCrashing: typeof spawnStream = async (...args) => {
  const child = await spawnStream(...args);
  return { ...child, stderr: () => (child.stderr().includes('archive/tar: ') ? CRASH : child.stderr()) };
};

function forgetContainers(): void {
  spawned.mockClear();
  opened.mockClear();
}

const backUpWithTar = (payloads: Payloads) => async (source: string, exclude: readonly string[]) => {
  const reading = payloads.read(at(source), { signal, exclude });
  const chunks = await Array.fromAsync(reading.stream);
  const expected = await reading.done;
  return (path: string) => payloads.write(() => Readable.from(chunks), at(path), { signal, expected });
};

async function backUpWithRestic(source: string, exclude: readonly string[]): Promise<Restore> {
  const options = { repository: { files }, place: `place-${++count}`, tags: [], exclude, signal };
  const capture = await direct.openCapture(at(source), options);
  if ('obstacle' in capture) throw new Error(capture.obstacle);
  try {
    await capture.copy({ signal, isDowntime: true, allowChanging: false });
    const facts = await capture.finish(signal);
    const { tree, snapshot } = facts.restic;
    // A restore first checks that the snapshot can be read.
    await readWholeSnapshot({ programs: { run, spawnStream }, cacheDirectory: null, files }, snapshot, signal);
    await readWholeSnapshot(
      { programs: { run, spawnStream: spawnCrashing }, cacheDirectory: null, files },
      snapshot,
      signal,
    );
    const expected = { ...facts, plainDigest: tree, entries: { count: facts.entryCount, digest: tree } };
    return (path) => direct.writeTree({ files, snapshot, node: 'local' }, at(path), { signal, expected });
  } finally {
    await capture.close();
  }
}

const having = (attributes: Readonly<Record<string, string | Buffer>>) => ({
  pax: Object.entries(attributes).map(([name, value]) => [`SCHILY.xattr.${name}`, value] as const),
});
/** Btrfs takes an attribute of this size, and ext4 does not. */
const LARGE = 'L'.repeat(6_000);
const CAPABILITY = Buffer.from('0100000200200000000000000000000000000000', 'hex');
const ODD_NAME = Buffer.from('./odd "\\ \n\x01\xe4', 'latin1');

const TAGGED: readonly TarEntrySpec[] = [
  folder('./', { uid: 26, mode: 0o750, ...having({ 'user.top': 'top', 'security.NTACL': 'share' }) }),
  file('./both', 'b', having({ 'user.large': 'small', 'user.wide': LARGE })),
  file('./large', 'l', having({ 'user.large': LARGE, 'user.wide': 'small', 'user.z': 'last' })),
  { path: './large-too', type: '1', link: './large' },
  file('./letter', 'dear', {
    uid: 999,
    ...having({ 'security.NTACL': 'acl', 'user.a%3Db%25 c': '', 'user.d/*': 'e' }),
  }),
  { path: './link', type: '2', link: 'letter', mode: 0o777, ...having({ 'trusted.link': 'here' }) },
  file('./listed', 'acl', { mode: 0o740, ...having({ 'system.posix_acl_access': buildAcl() }) }),
  { path: ODD_NAME, content: 'odd', ...having({ 'user.wide': LARGE }) },
  folder('./packed/', having({ 'btrfs.compression': 'zstd', 'trusted.overlay.opaque': 'y' })),
  file('./packed/file', 'p', having({ 'btrfs.compression': 'zstd' })),
  file('./ping', '#!/bin/sh\n', { mode: 0o4755, uid: 26, ...having({ 'security.capability': CAPABILITY }) }),
  folder('./shared/', { mode: 0o2770, ...having({ 'system.posix_acl_default': buildAcl() }) }),
  file('./ünï\u00ad😀', 'u', having({ 'user.large': LARGE })),
];
const REFUSED_BY_EXT4 = [
  'attribute btrfs.compression of "packed" and 1 more',
  'attribute user.large of "large" and 1 more',
  'attribute user.wide of "both" and 1 more',
];
const fitsExt4 = (attribute: string): boolean => !attribute.endsWith(LARGE) && !attribute.includes(' btrfs.');
let [tagged, plain, odd] = ['', '', ''];

beforeAll(async () => {
  mount('btrfs', ['mkfs.btrfs'], '200M');
  mount('ext4', ['mkfs.ext4', '-b', '4096'], '32M');
  mount('small', ['mkfs.ext4', '-b', '4096', '-m', '0', '-N', '1024', '-O', '^has_journal'], '2M');
  mount('ramfs', null);
  files = await createEmptyRepository(join(root, 'repository'));
  tagged = create(TAGGED);
  plain = create([folder('./'), file('./ping', 'p', having({ 'user.a': 'b', 'security.capability': CAPABILITY }))]);
  // Each glob gets a folder of its own, so that one backup tries them all.
  odd = create([folder('./'), ...EXCLUDE_CASES.map((_, index) => folder(`./${index}/`))]);
  for (const index of EXCLUDE_CASES.keys()) {
    for (const name of ODD_FOLDERS) mkdirSync(join(odd, `${index}`, name));
    for (const name of ODD_FILES) writeFileSync(toHostPath(odd, `./${index}/${name}`), 'text');
  }
});

afterAll(() => {
  direct.close();
  throughHelper.close();
  client.close();
  for (const path of mounts) execFileSync('umount', ['--lazy', path]);
  rmSync(root, { recursive: true });
});

describe.each([
  ['tar', backUpWithTar(direct), false],
  ['tar in a helper container', backUpWithTar(throughHelper), true],
  ['restic', backUpWithRestic, true],
] as const)('%s', (_, backUp, usesHelper) => {
  let restore: Restore;
  beforeAll(async () => {
    restore = await backUp(tagged, []);
  });

  it('restores every attribute to Btrfs', async () => {
    const path = newPath('btrfs');
    forgetContainers();
    expect((await restore(path)).notRestored).toEqual([]);
    expect(inspect(path)).toEqual(inspect(tagged));
    expect(inspect(path).attributes).toHaveLength(19);
    expect(hasWrittenAsAdmin()).toBe(usesHelper);
  });

  it('restores from Btrfs to ext4, with each attribute that ext4 takes, and lists the others', async () => {
    const path = newPath('ext4');
    expect((await restore(path)).notRestored).toEqual(REFUSED_BY_EXT4);
    const { entries, attributes } = inspect(tagged);
    expect(inspect(path)).toEqual({ entries, attributes: attributes.filter(fitsExt4) });
  });

  it('restores to a file system without attributes', async () => {
    const path = newPath('ramfs');
    const { notRestored } = await restore(path);
    expect(inspect(path)).toEqual({ entries: inspect(tagged).entries, attributes: [] });
    expect(notRestored).toContain('attribute security.NTACL of the top folder and 1 more');
    expect(notRestored).toContain('ACL of "listed" and 1 more');
    expect(notRestored).toContain('attribute user.a=b% c of "letter"');
    expect(notRestored).toContain('other attributes (2)');
  });

  it('needs no SYS_ADMIN for ordinary attributes, and accepts those that the target adds', async () => {
    const restorePlain = await backUp(plain, []);
    const path = join(create([folder('./', having({ 'btrfs.compression': 'zstd' }))]), 'inside');
    forgetContainers();
    expect((await restorePlain(path)).notRestored).toEqual([]);
    expect(inspect(path).attributes).toEqual(expect.arrayContaining(inspect(plain).attributes));
    expect(hasWrittenAsAdmin()).toBe(false);
  });

  it('gives nobody access through an ACL that the target would pass on', async () => {
    const restorePlain = await backUp(plain, []);
    const path = join(create([folder('./', having({ 'system.posix_acl_default': buildAcl() }))]), 'inside');
    expect((await restorePlain(path)).notRestored).toEqual([]);
    expect(inspect(path).attributes).toEqual(inspect(plain).attributes);
  });

  it('fails if the disk is too full for the attributes', async () => {
    const { bavail } = statfsSync(join(root, 'small'));
    // ext4 stores each of these attributes in a block of its own.
    const entries = Array.from({ length: bavail + 10 }, (_, index) =>
      file(`./${index}`, '', having({ 'user.a': `${index}`.repeat(500) })),
    );
    const restoreMany = await backUp(create([folder('./'), ...entries]), []);
    await expect(restoreMany(newPath('small'))).rejects.toMatchObject({ code: 'PAYLOAD_NO_SPACE' });
    expect(listPaths(join(root, 'small'))).toEqual(['lost+found']);
  });

  it('leaves out the same odd names for each glob', async () => {
    const globs = EXCLUDE_CASES.map(([glob], index) => `${index}/${glob.replace(/^\.?\/(?=.)/, '')}`);
    // At the end of a glob, a slash means nothing.
    const exclude = globs.map((glob) => glob.replace(/\/\.\/$/, '/.'));
    const path = newPath('ext4');
    await (await backUp(odd, [...exclude, '.', './']))(path);
    for (const [index, [glob, excluded]] of EXCLUDE_CASES.entries())
      expect(listPaths(join(path, `${index}`)), glob).toEqual(listKept(excluded));
    rmSync(path, { recursive: true });
  });
});

describe.each([
  ['on the host', direct, false],
  ['in a helper container', throughHelper, true],
] as const)('the copy of a switch %s', (_, payloads, usesHelper) => {
  it('lists what ext4 refuses, and keeps the rest', async () => {
    const path = newPath('ext4');
    forgetContainers();
    expect(await payloads.copyData(at(tagged), at(path), signal)).toEqual(REFUSED_BY_EXT4);
    const { entries, attributes } = inspect(tagged);
    expect(inspect(path)).toEqual({ entries, attributes: attributes.filter(fitsExt4) });
    expect(hasWrittenAsAdmin()).toBe(usesHelper);
  });

  it('fills a compressed folder without SYS_ADMIN, and leaves it compressed', async () => {
    const path = create([folder('./', having({ 'btrfs.compression': 'zstd' }))]);
    forgetContainers();
    expect(await payloads.copyData(at(plain), at(path), signal)).toEqual([]);
    expect(inspect(path).attributes).toContain('ping btrfs.compression zstd');
    expect(hasWrittenAsAdmin()).toBe(false);
  });

  it('gives nobody access through an ACL that the target would pass on', async () => {
    const path = create([folder('./', having({ 'system.posix_acl_default': buildAcl() }))]);
    expect(await payloads.copyData(at(plain), at(path), signal)).toEqual([]);
    expect(inspect(path).attributes).toEqual(inspect(plain).attributes);
  });

  it.each([
    ['large', 'ext4', 'attribute user.large of "copy"'],
    ['listed', 'ramfs', 'ACL of "copy"'],
  ] as const)('lists what the single file %s loses on %s', async (name, disk, loss) => {
    const [from, to] = [join(tagged, name), join(newPath(disk), 'copy')];
    const toFile = (path: string) => ({ ...at(path), kind: 'file' }) as const;
    expect(await payloads.copyData(toFile(from), toFile(to), signal)).toEqual([loss]);
    expect(readFileSync(to)).toEqual(readFileSync(from));
  });

  it('keeps the attributes of the excluded paths', async () => {
    const path = newPath('ext4');
    mkdirSync(path);
    await payloads.copyMatches(at(tagged), at(path), ['letter'], signal);
    expect(inspect(path).attributes).toContain('letter security.NTACL acl');
  });
});
