import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeEach, describe, expect, test } from 'vitest';
import { ProjectFolders } from '../../../src/adapters/files/project-folder.ts';
import { RemoteFolders } from '../../../src/adapters/files/remote/remote-folders.ts';
import { RemoteNode } from '../../../src/adapters/files/remote/remote-node.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Files, FileToWrite, Written } from '../../../src/ports/files.ts';
import { createDirectHelpers } from './direct-helpers.ts';

const root = mkdtempSync(join(tmpdir(), 'windlass-files-'));
afterAll(() => rmSync(root, { recursive: true, force: true }));

let directory = '';
let state = '';
let count = 0;
let files: Files;
beforeEach(() => {
  count += 1;
  state = join(root, `state-${count}`);
  directory = join(state, 'stacks', 'shop', 'tree');
  mkdirSync(dirname(directory), { recursive: true });
  files = new ProjectFolders(state);
});

/** The rules hold alike for a folder on this host and for one that is reached through helper containers. */
function describeOnBothHosts(title: string, defineTests: (isRemote: boolean) => void): void {
  describe(title, () => defineTests(false));
  describe(`${title}, on a remote node`, () => {
    beforeEach(() => {
      const { helpers } = createDirectHelpers();
      const node = new RemoteNode({ node: 'attic', helpers, stateDir: state, listTracked: () => [] });
      // Both hosts are this one here, so the controller's copy would overwrite the node's files.
      files = new RemoteFolders(node, Object.assign(files, { materialize: async () => ({}) }));
      // Each check stands for a new pass, which takes a new snapshot.
      const edited = files.edited.bind(files);
      files.edited = (input) => edited(input).finally(() => node.snapshot.discard());
      return () => node.close();
    });
    defineTests(true);
  });
}

const objects = new Map<string, Buffer>();
function blob(text: string | Buffer): string {
  const bytes = Buffer.from(text);
  const oid = createHash('sha1').update(`blob ${bytes.length}\0`).update(bytes).digest('hex');
  objects.set(oid, bytes);
  return oid;
}

type Mode = FileToWrite['mode'];
type WriteOptions = Pick<FileToWrite, 'inPlace' | 'keepsEdits'>;
/** Maps a path to its content, optionally with a mode and with `inPlace` or other write options. */
type Wanted = Readonly<
  Record<string, string | readonly [string, Mode] | readonly [string, Mode, boolean | WriteOptions]>
>;

function toFiles(wanted: Wanted): FileToWrite[] {
  return Object.entries(wanted).map(([path, entry]) => {
    const [text, mode, inPlace] = typeof entry === 'string' ? [entry, '100644' as const] : entry;
    const options = typeof inPlace === 'boolean' ? { inPlace } : inPlace;
    return { path, mode, oid: blob(text), ...options };
  });
}

function write(wanted: Wanted, before: Written = {}): Promise<Written> {
  return files.materialize({
    directory,
    files: toFiles(wanted),
    before,
    read: async (oid) => objects.get(oid)!,
    isKnown: async (oid) => objects.has(oid),
  });
}

async function catchFault(work: Promise<unknown>): Promise<Fault> {
  const error = await work.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  expect(error).toBeInstanceOf(Fault);
  return error as Fault;
}

const inProject = (path: string): string => join(directory, path);
const readText = (path: string): string => readFileSync(inProject(path), 'utf8');
const readInode = (path: string): number => lstatSync(inProject(path)).ino;

function listAll(): readonly string[] {
  return (readdirSync(directory, { recursive: true }) as string[]).sort();
}

describeOnBothHosts('writing a revision', () => {
  test('creates files, executables, links and their parent folders', async () => {
    const written = await write({
      'compose.yaml': 'a',
      'bin/run': ['b', '100755'],
      'etc/link': ['../compose.yaml', '120000'],
    });
    expect(listAll()).toEqual(['bin', 'bin/run', 'compose.yaml', 'etc', 'etc/link']);
    expect([readText('compose.yaml'), readText('bin/run'), readlinkSync(inProject('etc/link'))]).toEqual([
      'a',
      'b',
      '../compose.yaml',
    ]);
    expect([statSync(inProject('compose.yaml')).mode & 0o777, statSync(inProject('bin/run')).mode & 0o777]).toEqual([
      0o644, 0o755,
    ]);
    expect(Object.keys(written).sort()).toEqual(['bin/run', 'compose.yaml', 'etc/link']);
    expect(written['bin/run']).toMatch(new RegExp(`^100755 ${blob('b')} `));
  });

  test('supports names with spaces, non-ASCII letters and line breaks', async () => {
    const wanted = { 'a b/c d': '1', 'käse/日本': '2', 'new\nline': '3', '-rf': '4', '$(x)': '5', '...': '6' };
    await write(wanted);
    for (const [path, text] of Object.entries(wanted)) expect(readText(path)).toBe(text);
  });

  test('writes many files to a folder that has staged copies from a crash', async () => {
    for (let round = 0; round < 5; round += 1) {
      for (let left = 0; left < 20; left += 1) writeIn(`.wl-new-${left.toString(16).padStart(24, '0')}`, 'half');
      const wanted = Object.fromEntries(Array.from({ length: 40 }, (_, index) => [`f${index}`, `${round} ${index}`]));
      expect(Object.keys(await write(wanted))).toHaveLength(40);
      expect(listAll()).toHaveLength(40);
    }
  });

  test('a tight umask does not keep the users of containers out', async () => {
    const before = process.umask(0o077);
    try {
      await write({ 'conf/app.ini': 'a' });
    } finally {
      process.umask(before);
    }
    const modes = ['', 'conf', 'conf/app.ini'].map((path) => statSync(inProject(path)).mode & 0o777);
    expect(modes).toEqual([0o755, 0o755, 0o644]);
  });

  test('an unchanged file keeps its inode and is not read again', async () => {
    const before = await write({ a: '1', b: '1' });
    const inodes = [readInode('a'), readInode('b')];
    let reads = 0;
    const after = await files.materialize({
      directory,
      files: toFiles({ a: '1', b: '2' }),
      before,
      read: async (oid) => {
        reads += 1;
        return objects.get(oid)!;
      },
    });
    expect(reads).toBe(1);
    expect(readInode('a')).toBe(inodes[0]);
    expect(readInode('b')).not.toBe(inodes[1]);
    expect(after['a']).toBe(before['a']);
    expect(readText('b')).toBe('2');
  });

  test('a matching file keeps its inode even without a record', async () => {
    const before = await write({ a: '1' });
    const inode = readInode('a');
    expect(await write({ a: '1' }, {})).toEqual(before);
    expect(await write({ a: '1' }, { a: `100644 ${blob('1')} ?` })).toEqual(before);
    expect(readInode('a')).toBe(inode);
  });

  test('an edited file is rewritten even if its size and mtime are unchanged', async () => {
    const before = await write({ a: 'good' });
    const { atime, mtime } = statSync(inProject('a'));
    writeFileSync(inProject('a'), 'evil');
    utimesSync(inProject('a'), atime, mtime);
    await write({ a: 'good' }, before);
    expect(readText('a')).toBe('good');
  });

  test('a huge file at a tracked path is not read', async () => {
    const before = await write({ a: 'good', b: 'good' });
    // Reading a terabyte would not end within the time limit of the test.
    for (const path of ['a', 'b']) truncateSync(inProject(path), 2 ** 40);
    expect(await files.edited({ directory, written: before, mounted: [inProject('a')] })).toEqual([inProject('a')]);
    expect((await catchFault(write({ a: 'good' }, { b: before['b']! }))).message).toContain(
      'was not written by Windlass',
    );
    await write({ a: 'good' }, before);
    expect(readText('a')).toBe('good');
    rmSync(inProject('b'));
  });

  test('a change of the executable bit alone keeps the inode', async () => {
    const before = await write({ a: '1' });
    const inode = readInode('a');
    const after = await write({ a: ['1', '100755'] }, before);
    expect([readInode('a'), statSync(inProject('a')).mode & 0o777]).toEqual([inode, 0o755]);
    expect(after['a']).toMatch(/^100755 /);
  });

  test('permissions that a container set are kept', async () => {
    const before = await write({ a: '1' });
    chmodSync(inProject('a'), 0o600);
    await write({ a: '1' }, before);
    expect(statSync(inProject('a')).mode & 0o777).toBe(0o600);
  });

  test('a file may become a link, a folder or an executable, and back', async () => {
    const stages: Wanted[] = [
      { x: 'file' },
      { x: ['y', '120000'], y: 'y' },
      { 'x/inner': 'file' },
      { 'x/inner/deep': 'file' },
      { x: ['run', '100755'] },
      { 'x/inner': ['../y', '120000'], y: 'y' },
      { x: 'file' },
    ];
    let before: Written = {};
    for (const stage of stages) {
      before = await write(stage, before);
      expect(Object.keys(before).sort()).toEqual(Object.keys(stage).sort());
    }
    expect(listAll()).toEqual(['x']);
    expect(readText('x')).toBe('file');
  });

  test('the empty folder that Docker created for a missing mount is replaced', async () => {
    mkdirSync(inProject('nginx.conf'), { recursive: true });
    await write({ 'nginx.conf': 'a' });
    expect(readText('nginx.conf')).toBe('a');
  });
});

describeOnBothHosts('a file that is written in place', () => {
  test('keeps its inode, growing and shrinking', async () => {
    let before = await write({ conf: ['one', '100644', true] });
    const inode = readInode('conf');
    for (const text of ['a longer text', 'x', '']) {
      before = await write({ conf: [text, '100644', true] }, before);
      expect([readText('conf'), readInode('conf')]).toEqual([text, inode]);
    }
    await write({ conf: ['run', '100755', true] }, before);
    expect([readInode('conf'), statSync(inProject('conf')).mode & 0o777]).toEqual([inode, 0o755]);
    expect(listAll()).toEqual(['conf']);
  });

  test('is replaced instead if it has a hard link, which must not change', async () => {
    const before = await write({ conf: ['one', '100644', true] });
    linkSync(inProject('conf'), join(root, `other-${count}`));
    await write({ conf: ['two', '100644', true] }, before);
    expect([readText('conf'), readFileSync(join(root, `other-${count}`), 'utf8')]).toEqual(['two', 'one']);
  });
});

describeOnBothHosts('only what Windlass wrote is removed', () => {
  test('a file deleted in git is removed, along with emptied folders', async () => {
    const before = await write({ 'a/b/c': '1', 'a/d': '2', e: '3' });
    expect(Object.keys(await write({ e: '3' }, before))).toEqual(['e']);
    expect(listAll()).toEqual(['e']);
  });

  test('untracked files and their folders stay', async () => {
    const before = await write({ 'data/.keep': '' });
    writeFileSync(inProject('data/base.db'), 'rows');
    mkdirSync(inProject('data/empty'));
    await write({}, before);
    expect(listAll()).toEqual(['data', 'data/base.db', 'data/empty']);
  });

  test('a file that a container changed meanwhile stays, without an error', async () => {
    const before = await write({ a: '1', b: '2', c: '3', d: ['a', '120000'] });
    writeFileSync(inProject('a'), 'mine now');
    rmSync(inProject('b'));
    mkdirSync(inProject('b'));
    rmSync(inProject('c'));
    rmSync(inProject('d'));
    symlinkSync('c', inProject('d'));
    expect(await write({}, before)).toEqual({});
    expect(listAll()).toEqual(['a', 'b', 'd']);
    expect(readText('a')).toBe('mine now');
  });

  test('a file with only a new mtime is removed', async () => {
    const before = await write({ a: '1' });
    utimesSync(inProject('a'), 1, 1);
    await write({}, before);
    expect(listAll()).toEqual([]);
  });

  test('a file with only a recorded intent stays, because a container may have created it', async () => {
    writeIn('a', 'intended');
    writeIn('b', 'of a container');
    writeIn('c', 'intended');
    const line = (facts: string): string => `100644 ${blob('intended')} ${facts}`;
    await write({}, { a: line('?'), b: line('?'), c: line('-') });
    expect(listAll()).toEqual(['a', 'b', 'c']);
  });

  test('a file written just before a crash is adopted, and can then be removed', async () => {
    writeIn('a', 'intended');
    await write({}, await write({ a: 'intended' }, { a: `100644 ${blob('intended')} ?` }));
    expect(listAll()).toEqual([]);
  });

  test('an already missing file is not an error', async () => {
    expect(await write({}, { 'gone/deep/a': `100644 ${blob('1')} x`, b: `100644 ${blob('1')} x` })).toEqual({});
  });
});

function writeIn(path: string, text: string): void {
  mkdirSync(dirname(inProject(path)), { recursive: true });
  writeFileSync(inProject(path), text);
}

describeOnBothHosts('data that a service wrote', () => {
  test('blocks the whole write when git adds a file of the same name', async () => {
    const before = await write({ 'data/seed': '1' });
    writeFileSync(inProject('data/db'), 'precious');
    const wanted = { 'data/seed': '2', 'data/db': 'seed', other: '1' };
    // The same applies if a crash left a recorded intent to write the file.
    for (const line of [undefined, `100644 ${blob('seed')} ?`]) {
      const fault = await catchFault(write(wanted, line === undefined ? before : { ...before, 'data/db': line }));
      expect([fault.code, fault.data['path']]).toEqual(['FILE_IN_THE_WAY', 'data/db']);
      expect(fault.message).toContain('not written by Windlass');
      expect(['data/seed', 'data/db'].map(readText)).toEqual(['1', 'precious']);
      expect(existsSync(inProject('other'))).toBe(false);
    }
    renameSync(inProject('data/db'), inProject('data/db.mine'));
    await write(wanted, before);
    expect(['data/seed', 'data/db', 'data/db.mine'].map(readText)).toEqual(['2', 'seed', 'precious']);
  });

  test('does not include unrecorded content that git knows', async () => {
    await write({ a: '1' });
    await write({ a: '2' });
    expect(readText('a')).toBe('2');
  });

  test('stays in a file that keeps edits, and conflicts with a new version in git', async () => {
    const seed = ['seed', '100644', { keepsEdits: true }] as const;
    const first = await write({ 'data/db': seed, conf: '1' });
    writeFileSync(inProject('data/db'), 'seed and rows');
    const second = await write({ 'data/db': seed, conf: '2' }, first);
    expect(['data/db', 'conf'].map(readText)).toEqual(['seed and rows', '2']);
    const next = { 'data/db': ['other seed', '100644', { keepsEdits: true }] as const, conf: '3' };
    expect((await catchFault(write(next, second))).message).toMatch(/data\/db .*on disk and in git/);
    expect(['data/db', 'conf'].map(readText)).toEqual(['seed and rows', '2']);
    await write({}, second);
    expect(listAll()).toEqual(['data', 'data/db']);
  });

  test('includes links and pipes, which are not replaced', async () => {
    const before = await write({ 'conf/own.db': '1' });
    // Git also has a blob that equals the link target, which must not make the link replaceable.
    blob('own.db');
    const makers = [
      () => symlinkSync('own.db', inProject('conf/current')),
      () => symlinkSync('nowhere', inProject('conf/current')),
      () => execFileSync('mkfifo', [inProject('conf/current')]),
    ];
    for (const make of makers) {
      make();
      const originalInode = readInode('conf/current');
      for (const options of [{}, { inPlace: true }])
        for (const entry of [['fromgit', '100644', options] as const, ['elsewhere', '120000', options] as const]) {
          const fault = await catchFault(write({ 'conf/own.db': '2', 'conf/current': entry }, before));
          expect([fault.code, fault.message]).toEqual([
            'FILE_IN_THE_WAY',
            expect.stringContaining('conf/current was not'),
          ]);
          expect([readInode('conf/current'), readText('conf/own.db')]).toEqual([originalInode, '1']);
        }
      rmSync(inProject('conf/current'));
    }
    symlinkSync('own.db', inProject('conf/current'));
    const inode = readInode('conf/current');
    await write({ 'conf/own.db': '2', 'conf/current': ['own.db', '120000'] }, before);
    expect([readInode('conf/current'), readText('conf/own.db')]).toEqual([inode, '2']);
  });

  test('includes a link or pipe that replaced a file that keeps edits', async () => {
    const keeps = (text: string) => [text, '100644', { keepsEdits: true }] as const;
    for (const make of [() => symlinkSync('mine', inProject('a')), () => execFileSync('mkfifo', [inProject('a')])]) {
      const first = await write({ a: keeps('1'), b: '1' });
      rmSync(inProject('a'));
      make();
      const originalInode = readInode('a');
      const second = await write({ a: keeps('1'), b: '2' }, first);
      expect([readInode('a'), readText('b')]).toEqual([originalInode, '2']);
      const fault = await catchFault(write({ a: keeps('2'), b: '3' }, second));
      expect([fault.code, fault.message]).toEqual(['FILE_IN_THE_WAY', expect.stringMatching(/a .*on disk and in git/)]);
      await write({ b: '2' }, second);
      expect(readInode('a')).toBe(originalInode);
      rmSync(inProject('a'));
    }
  });

  test('does not include an unmodified tracked link', async () => {
    let before: Written = {};
    for (const options of [{}, { keepsEdits: true }])
      for (const target of ['x', 'y']) {
        before = await write({ a: [target, '120000', options], x: '1', y: '1' }, before);
        expect(readlinkSync(inProject('a'))).toBe(target);
      }
  });

  test('does not include an unmodified file that keeps edits', async () => {
    const first = await write({ a: ['1', '100644', { keepsEdits: true }] });
    await write({ a: ['2', '100644', { keepsEdits: true }] }, first);
    expect(readText('a')).toBe('2');
  });

  test('stays if it existed before git tracked a file that keeps edits', async () => {
    mkdirSync(directory, { recursive: true });
    writeFileSync(inProject('a'), 'restored');
    const seed = { a: ['seed', '100644', { keepsEdits: true }] as const };
    const first = await write(seed);
    writeFileSync(inProject('a'), 'restored, and more');
    const second = await write(seed, first);
    expect((await catchFault(write({ a: ['2', '100644', { keepsEdits: true }] }, second))).message).toContain('a was ');
    await write({}, second);
    expect(readText('a')).toBe('restored, and more');
  });
});

describeOnBothHosts('a concurrent change by a service', (isRemote) => {
  /** Runs `meanwhile` after planning, while the last file is staged. Returns the Fault and the partial records. */
  async function writeWhile(
    wanted: Wanted,
    before: Written,
    meanwhile: () => void,
    triggerRead = Object.keys(wanted).length,
  ) {
    let reads = 0;
    let cut: Written | null = null;
    const fault = await catchFault(
      files.materialize({
        directory,
        files: toFiles(wanted),
        before,
        read: async (oid) => {
          reads += 1;
          if (reads === triggerRead) await new Promise((resolve) => setTimeout(resolve, 20)).then(meanwhile);
          return objects.get(oid)!;
        },
        isKnown: async (oid) => objects.has(oid),
        onPartialWrite: (written) => {
          cut = written;
        },
      }),
    );
    return { fault, cut: cut as Written | null };
  }

  test('is kept at a path that was empty during planning', async () => {
    const before = await write({ a: '1' });
    const wanted = { a: '2', 'data/db': 'seed', z: '1' };
    const { fault, cut } = await writeWhile(wanted, before, () => writeIn('data/db', 'precious'));
    expect([fault.code, fault.message]).toEqual([
      'FILE_IN_THE_WAY',
      expect.stringMatching(/data\/db .*another process/),
    ]);
    expect(readText('data/db')).toBe('precious');
    expect(listAll().filter((path) => path.includes('.wl-'))).toEqual([]);
    // Files that were already written are recorded, so a retry keeps them and a rollback reverts them.
    expect(parts(cut, 'a')).toBe(`100644 ${blob('2')}`);
    renameSync(inProject('data/db'), inProject('data/mine'));
    const inode = readInode('a');
    const done = await write(wanted, cut!);
    expect([readInode('a'), done['a']]).toEqual([inode, cut!['a']]);
  });

  test('is not replaced by a link either', async () => {
    const wanted = { a: ['b', '120000'], b: '1' } as const;
    const { fault } = await writeWhile(wanted, {}, () => writeIn('a', 'precious'));
    expect([fault.code, readText('a')]).toEqual(['FILE_IN_THE_WAY', 'precious']);
  });

  test('is not replaced when it is a link', async () => {
    const { fault } = await writeWhile({ a: '1', z: '1' }, {}, () => symlinkSync('mine', inProject('a')));
    expect([fault.code, readlinkSync(inProject('a'))]).toEqual(['FILE_IN_THE_WAY', 'mine']);
  });

  test('is kept in a file that had known content during planning', async () => {
    writeIn('a', '1');
    blob('1');
    const { fault, cut } = await writeWhile({ a: '2' }, {}, () => writeFileSync(inProject('a'), '7'));
    expect([fault.code, readText('a'), cut]).toEqual(['FILE_IN_THE_WAY', '7', null]);
  });

  test.each([[false], [true]])('is not replaced where its mount keeps edits (in place: %s)', async (inPlace) => {
    const options = { keepsEdits: true, inPlace };
    const before = await write({ a: ['1', '100644', options] });
    const edit = () => writeFileSync(inProject('a'), 'rows');
    // On this host, an in-place write reads the blob a second time, just before writing.
    for (const reading of inPlace && !isRemote ? [1, 2] : [1]) {
      const { fault } = await writeWhile({ a: ['2', '100644', options] }, before, edit, reading);
      expect([fault.code, readText('a')]).toEqual(['FILE_IN_THE_WAY', 'rows']);
      writeFileSync(inProject('a'), '1');
    }
  });

  test('is overwritten in a file that does not keep edits', async () => {
    const before = await write({ a: '1' });
    let isEdited = false;
    await files.materialize({
      directory,
      files: toFiles({ a: '2' }),
      before,
      read: async (oid) => {
        writeFileSync(inProject('a'), 'edit');
        isEdited = true;
        return objects.get(oid)!;
      },
    });
    expect([isEdited, readText('a')]).toEqual([true, '2']);
  });

  // Only a write on this host keeps the old content in memory.
  if (!isRemote)
    test('blocks an in-place write if the file has grown too large', async () => {
      const before = await write({ a: ['1', '100644', true] });
      truncateSync(inProject('a'), 65 * 1024 * 1024);
      const fault = await catchFault(write({ a: ['2', '100644', true] }, before));
      expect([fault.code, fault.message]).toEqual(['FILE_IN_THE_WAY', expect.stringMatching(/a has grown to 65 MiB/)]);
      expect([statSync(inProject('a')).size, listAll()]).toEqual([65 * 1024 * 1024, ['a']]);
    });

  test('blocks no other file when skipping is allowed', async () => {
    const keeps = (text: string) => [text, '100644', { keepsEdits: true }] as const;
    const before = await write({ a: '2', kept: keeps('2'), new: '1', 'sub/z': '2' });
    writeFileSync(inProject('kept'), 'rows');
    rmSync(inProject('sub'), { recursive: true });
    symlinkSync('elsewhere', inProject('sub'));
    const left: string[] = [];
    const wanted = { a: '1', kept: keeps('1'), 'late/db': 'seed', 'late/other': '1', 'sub/y': '1', 'sub/z': '1' };
    const done = await files.materialize({
      directory,
      files: toFiles(wanted),
      before,
      // Create the file after planning has found its path empty.
      read: async (oid) => {
        if (oid === blob('seed')) writeIn('late/db', 'precious');
        return objects.get(oid)!;
      },
      isKnown: async (oid) => objects.has(oid),
      onConflict: (path, reason) => left.push(`${path}: ${reason}`),
    });
    expect(left.sort()).toEqual([
      expect.stringMatching(/^kept: .* kept .*on disk and in git/),
      expect.stringMatching(/^late.db: .* late.db .*another process/),
      expect.stringMatching(/^sub.y: .* sub is a symbolic link/),
      expect.stringMatching(/^sub.z: .* sub is a symbolic link/),
    ]);
    expect(['a', 'kept', 'late/db', 'late/other'].map(readText)).toEqual(['1', 'rows', 'precious', '1']);
    expect(listAll()).toEqual(['a', 'kept', 'late', 'late/db', 'late/other', 'sub']);
    // Skipped files keep their previous records, and untracked files get none.
    expect(Object.keys(done).sort()).toEqual(['a', 'kept', 'late/other', 'sub/z']);
    expect([done['kept'], done['sub/z']]).toEqual([before['kept'], before['sub/z']]);
  });

  test('leaves partial records without the files that were already removed', async () => {
    const before = await write({ x: '1', a: '1' });
    const { fault, cut } = await writeWhile(
      { 'data/db': 'seed', 'x/inner': '1', a: '1' },
      before,
      () => writeIn('data/db', 'precious'),
      2,
    );
    // A remote node places all other files in the same command.
    const recorded = isRemote ? ['a', 'x/inner'] : ['a'];
    expect([fault.code, Object.keys(cut!), existsSync(inProject('x'))]).toEqual(['FILE_IN_THE_WAY', recorded, true]);
    await write({ x: '1', a: '1' }, cut!);
    expect(['a', 'x'].map(readText)).toEqual(['1', '1']);
  });

  test('leaves partial records that allow a rollback', async () => {
    const keeps = (text: string) => [text, '100644', { keepsEdits: true }] as const;
    const old = { a: '1', kept: keeps('1') };
    const before = await write(old);
    writeIn('same', 'of both');
    const wanted = { a: '2', kept: keeps('2'), new: '1', same: 'of both', 'sub/z': 'seed' };
    const { fault, cut } = await writeWhile(wanted, before, () => writeIn('sub/z', 'precious'), 4);
    expect([fault.code, ...['a', 'kept', 'new'].map(readText)]).toEqual(['FILE_IN_THE_WAY', '2', '2', '1']);
    expect(Object.keys(cut!).sort()).toEqual(['a', 'kept', 'new']);
    expect(await write(old, cut!)).toMatchObject({ a: expect.any(String), kept: expect.any(String) });
    expect(listAll()).toEqual(['a', 'kept', 'same', 'sub', 'sub/z']);
    expect(['a', 'kept', 'same', 'sub/z'].map(readText)).toEqual(['1', '1', 'of both', 'precious']);
  });

  const parts = (written: Written | null, path: string) => written?.[path]?.split(' ').slice(0, 2).join(' ');
});

describeOnBothHosts('writes stay inside the project folder', () => {
  const outside = join(root, 'outside');
  beforeEach(() => {
    rmSync(outside, { recursive: true, force: true });
    mkdirSync(outside);
    writeFileSync(join(outside, 'precious'), 'keep');
  });

  test('a link in place of a folder is refused by name', async () => {
    mkdirSync(directory, { recursive: true });
    symlinkSync(outside, inProject('conf'));
    const fault = await catchFault(write({ 'conf/precious': 'overwritten' }));
    expect([fault.code, fault.message]).toEqual([
      'FILE_IN_THE_WAY',
      expect.stringContaining('conf is a symbolic link'),
    ]);
    expect(fault.help).toContain('windlass resolve');
    expect(readFileSync(join(outside, 'precious'), 'utf8')).toBe('keep');
  });

  test('a file in place of a folder is refused by name', async () => {
    writeIn('yy', 'theirs');
    const fault = await catchFault(write({ 'yy/inner': 'x' }));
    expect([fault.code, fault.message]).toEqual(['FILE_IN_THE_WAY', expect.stringContaining('yy is not a folder')]);
    expect(readText('yy')).toBe('theirs');
  });

  test('a link in place of a tracked file is replaced, not followed', async () => {
    for (const inPlace of [false, true]) {
      const before = await write({ a: ['old', '100644', inPlace] });
      rmSync(inProject('a'));
      symlinkSync(join(outside, 'precious'), inProject('a'));
      await write({ a: ['new', '100644', inPlace] }, before);
      expect([readText('a'), lstatSync(inProject('a')).isFile()]).toEqual(['new', true]);
    }
    expect(readFileSync(join(outside, 'precious'), 'utf8')).toBe('keep');
  });

  test('nothing is removed through a link', async () => {
    const before = await write({ 'conf/precious': 'keep' });
    renameSync(inProject('conf'), inProject('moved'));
    symlinkSync(outside, inProject('conf'));
    await write({}, before);
    expect(existsSync(join(outside, 'precious'))).toBe(true);
  });

  test('a named pipe in place of a file does not block', async () => {
    mkdirSync(directory, { recursive: true });
    execFileSync('mkfifo', [inProject('a'), inProject('b')]);
    const before = { a: `100644 ${blob('1')} x`, b: `100644 ${blob('1')} x` };
    await write({ a: 'new' }, before);
    expect(readText('a')).toBe('new');
    expect(existsSync(inProject('b'))).toBe(true);
    expect(await files.edited({ directory, written: before, mounted: [inProject('b')] })).toEqual([inProject('b')]);
  });

  test.each([['/etc/passwd'], ['../../x'], ['sub/../../../x'], ['sub/../x'], ['..\0'], ['']])(
    'a link to %j is rejected',
    async (target) => {
      const fault = await catchFault(write({ 'a/link': [target, '120000'] }));
      expect(fault.code).toBe('FILES_FAILED');
      expect(fault.message).toContain('a/link');
    },
  );

  test.each(['../x', '/x', 'a/../x', 'a//x', './x', '.git/config', 'a/.GIT/x', 'x\0', '', 'odd\udcff'])(
    'the path %j is not written',
    async (path) => {
      expect((await catchFault(write({ [path]: 'x' }))).code).toBe('FILES_FAILED');
      expect(existsSync(directory)).toBe(false);
    },
  );
});

describeOnBothHosts('a failure leaves the folder as it was', (isRemote) => {
  test('a missing object', async () => {
    const before = await write({ a: '1', b: '1', c: '1' });
    const wanted = toFiles({ a: '2', b: '2', 'new/d': '2' });
    const fault = await catchFault(
      files.materialize({
        directory,
        files: wanted,
        before,
        read: async (oid) => {
          if (oid === wanted[2]!.oid && wanted[2]!.path === 'new/d') throw new Fault('GIT_OBJECT_MISSING', 'gone');
          return objects.get(oid)!;
        },
      }),
    );
    expect(fault.code).toBe('GIT_OBJECT_MISSING');
    expect(['a', 'b', 'c'].map(readText)).toEqual(['1', '1', '1']);
    expect(listAll().filter((path) => path.includes('.wl-'))).toEqual([]);
  });

  test('an abort', async () => {
    const controller = new AbortController();
    const wanted = toFiles({ a: '1', b: '2' });
    const fault = await catchFault(
      files.materialize({
        directory,
        files: wanted,
        before: {},
        signal: controller.signal,
        read: async (oid) => {
          controller.abort(new Error('newer commit'));
          controller.signal.throwIfAborted();
          return objects.get(oid)!;
        },
      }),
    );
    expect(fault.code).toBe('CANCELLED');
    expect(listAll()).toEqual([]);
  });

  test('a folder with files where a file should be', async () => {
    const before = await write({ a: '1' });
    writeIn('b/theirs', 'x');
    const fault = await catchFault(write({ a: '1', b: '2' }, before));
    expect([fault.code, fault.message]).toEqual([
      'FILE_IN_THE_WAY',
      expect.stringContaining('b is a non-empty folder'),
    ]);
    expect(listAll()).toEqual(['a', 'b', 'b/theirs']);
  });

  test('a full disk', async ({ skip }) => {
    const small = join(root, `small-${count}`);
    mkdirSync(small);
    const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=256k', 'tmpfs', small]);
    skip(mounted.status !== 0, 'this user may not mount a tmpfs');
    try {
      directory = join(small, 'tree');
      const before = await write({ a: 'old', conf: ['old', '100644', true] });
      const big = 'x'.repeat(200_000);
      const fault = await catchFault(write({ a: 'new', conf: [big, '100644', true], z: big }, before));
      expect(fault.code).toBe('FILES_FAILED');
      expect(fault.message).toContain('the disk is full');
      expect([readText('a'), readText('conf'), listAll()]).toEqual(['old', 'old', ['a', 'conf']]);
      // There is space for the staged copy, but not for the original to grow as well.
      const growing = write({ a: 'old', conf: ['y'.repeat(150_000), '100644', true] }, before);
      // A remote node frees the staged copy first.
      if (isRemote) return expect(await growing.then(() => readText('conf').length)).toBe(150_000);
      const second = await catchFault(growing);
      expect(second.message).toContain('the disk is full');
      expect([readText('conf'), listAll()]).toEqual(['old', ['a', 'conf']]);
    } finally {
      spawnSync('umount', [small]);
    }
  });

  test('the next write removes staged copies left by a crash', async () => {
    const before = await write({ 'sub/a': '1' });
    writeIn('sub/.wl-new-0123456789abcdef01234567', 'half');
    writeIn('sub/.wl-new-of-a-container', 'theirs');
    await write({ 'sub/a': '2' }, before);
    expect(listAll()).toEqual(['sub', 'sub/.wl-new-of-a-container', 'sub/a']);
  });
});

test.runIf(process.getuid?.() === 0)('root-owned files do not block an unprivileged controller', async () => {
  const script = `
    import { ProjectFolders } from ${JSON.stringify(join(import.meta.dirname, '../../../src/adapters/files/project-folder.ts'))};
    const [state, directory, before, files, contents] = JSON.parse(process.argv[1]);
    process.setgid(65_534);
    process.setuid(65_534);
    const written = await new ProjectFolders(state).materialize({ directory, files, before, read: async (oid) => Buffer.from(contents[oid]) });
    process.stdout.write(JSON.stringify(written));
  `;
  const asNobody = (wanted: Wanted, before: Written): Written => {
    const contents = Object.fromEntries(toFiles(wanted).map(({ oid }) => [oid, objects.get(oid)!.toString()]));
    const argument = JSON.stringify([state, directory, before, toFiles(wanted), contents]);
    const { status, stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', script, argument], {
      uid: 65_534,
      gid: 65_534,
      encoding: 'utf8',
    });
    expect(stderr.replaceAll(/.*Warning.*\n/g, '')).toBe('');
    expect(status).toBe(0);
    return JSON.parse(stdout) as Written;
  };
  chmodSync(root, 0o755);
  for (const folder of [state, join(state, 'stacks'), dirname(directory), join(state, 'scratch')]) {
    mkdirSync(folder, { recursive: true });
    execFileSync('chown', ['65534:65534', folder]);
  }
  blob('1');
  blob('2');
  const before = asNobody({ a: '1', b: '1', mounted: '1' }, {});
  const inode = readInode('mounted');
  // A container running as root created a file and took ownership of two tracked files.
  writeIn('secret.key', 'root only');
  chmodSync(inProject('secret.key'), 0o600);
  execFileSync('chown', ['0:0', inProject('a'), inProject('b')]);
  chmodSync(inProject('a'), 0o600);
  const after = asNobody({ a: '2', mounted: '1' }, before);
  expect([readText('a'), readText('secret.key'), readInode('mounted')]).toEqual(['2', 'root only', inode]);
  expect(listAll()).toEqual(['a', 'mounted', 'secret.key']);
  expect(Object.keys(after).sort()).toEqual(['a', 'mounted']);
});

test('the next write completes a write that was killed at any point', async () => {
  const script = `
    import { ProjectFolders } from ${JSON.stringify(join(import.meta.dirname, '../../../src/adapters/files/project-folder.ts'))};
    const [state, directory, before, files, contents, killAt] = JSON.parse(process.argv[1]);
    let reads = 0;
    const read = async (oid) => {
      reads += 1;
      if (reads === killAt) process.kill(process.pid, 'SIGKILL');
      return Buffer.from(contents[oid]);
    };
    await new ProjectFolders(state).materialize({ directory, files, before, read });
  `;
  const old: Wanted = { a: '1', 'sub/b': ['1', '100644', true], 'sub/c': '1', 'gone/d': '1' };
  const wanted: Wanted = { a: '2', 'sub/b': ['2', '100644', true], 'sub/c': ['../a', '120000'], 'new/e': '2' };
  const contents = Object.fromEntries(toFiles(wanted).map(({ oid }) => [oid, objects.get(oid)!.toString()]));
  // The first four reads stage files. The fifth is the in-place write, after other files were replaced.
  for (let killAt = 1; killAt <= 5; killAt += 1) {
    rmSync(directory, { recursive: true, force: true });
    const before = await write(old);
    const argument = JSON.stringify([state, directory, before, toFiles(wanted), contents, killAt]);
    const { signal } = spawnSync(process.execPath, ['--input-type=module', '-e', script, argument]);
    expect(signal).toBe('SIGKILL');
    const written = await write(wanted, before);
    expect(Object.keys(written).sort()).toEqual(Object.keys(wanted).sort());
    expect(listAll()).toEqual(['a', 'new', 'new/e', 'sub', 'sub/b', 'sub/c']);
    expect(['a', 'sub/b', 'sub/c', 'new/e'].map(readText)).toEqual(['2', '2', '2', '2']);
  }
});

describeOnBothHosts('a mounted file is edited', () => {
  test('when its content, its kind or its executable bit changed, or it is gone', async () => {
    const written = await write({ a: '1', b: '1', c: '1', d: '1', 'sub/e': '1', 'sub/f': '1', g: '1' });
    const mounted = ['a', 'b', 'c', 'd', 'sub', 'g'].map(inProject);
    expect(await files.edited({ directory, written, mounted })).toEqual([]);
    writeFileSync(inProject('a'), '2');
    chmodSync(inProject('b'), 0o755);
    rmSync(inProject('c'));
    rmSync(inProject('d'));
    symlinkSync('a', inProject('d'));
    writeFileSync(inProject('sub/f'), '2');
    expect(await files.edited({ directory, written, mounted })).toEqual(['a', 'b', 'c', 'd', 'sub'].map(inProject));
    expect(await files.edited({ directory, written, mounted: [directory] })).toEqual([directory]);
  });

  test('not when it was touched, nor when others added files, nor when it was never written', async () => {
    const written = { ...(await write({ 'sub/a': '1' })), z: `100644 ${blob('1')} ?` };
    utimesSync(inProject('sub/a'), 1, 1);
    writeIn('sub/theirs', 'x');
    for (let round = 0; round < 2; round += 1) {
      expect(
        await files.edited({ directory, written, mounted: [inProject('sub'), inProject('z'), '/etc/hosts'] }),
      ).toEqual([]);
    }
    writeFileSync(inProject('sub/a'), '2');
    expect(await files.edited({ directory, written, mounted: [inProject('sub')] })).toEqual([inProject('sub')]);
  });
});

describe('a scratch folder', () => {
  test('is empty, private and randomly named, and is removed on disposal', async () => {
    const scratch = await files.scratch();
    expect(scratch.directory).toMatch(/\/wl-scratch-[0-9a-f]{32}$/);
    expect([readdirSync(scratch.directory), statSync(scratch.directory).mode & 0o777]).toEqual([[], 0o700]);
    expect(statSync(dirname(scratch.directory)).mode & 0o077).toBe(0);
    await files.materialize({
      directory: scratch.directory,
      files: toFiles({ 'a/b': '1' }),
      before: {},
      read: async (oid) => objects.get(oid)!,
    });
    expect(readFileSync(join(scratch.directory, 'a/b'), 'utf8')).toBe('1');
    await scratch.dispose();
    await scratch.dispose();
    expect(readdirSync(join(state, 'scratch'))).toEqual([]);
  });

  test('is cleaned up only if its process has exited', async () => {
    const script = `
      import { ProjectFolders } from ${JSON.stringify(join(import.meta.dirname, '../../../src/adapters/files/project-folder.ts'))};
      const { directory } = await new ProjectFolders(process.argv[1]).scratch();
      process.stdout.write(directory);
      process.kill(process.pid, 'SIGKILL');
    `;
    const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', script, state], { encoding: 'utf8' });
    expect(existsSync(stdout)).toBe(true);
    const active = await files.scratch();
    await new ProjectFolders(state).scratch();
    expect([existsSync(stdout), existsSync(active.directory)]).toEqual([false, true]);
  });
});

test('a path that cannot be checked is not reported as missing', async () => {
  expect(await files.exists(root)).toBe(true);
  expect(await files.exists(join(root, 'nothing'))).toBe(false);
  expect((await catchFault(files.exists(join(root, 'x'.repeat(300))))).code).toBe('FILES_FAILED');
});
