// The fingerprint of a folder must differ after every change that tar would archive, and only then.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import {
  type FingerprintOptions,
  fingerprintFolder,
} from '../../../src/adapters/payload/staging/fingerprint-folder.ts';
import { type Programs, run, spawnStream } from '../../../src/adapters/process/run.ts';
import { listExitWrites } from '../../../src/core/archive/exit-writes.ts';

const { signal } = new AbortController();
const base = mkdtempSync(join(tmpdir(), 'wlt-fingerprint-'));
afterAll(() => rmSync(base, { recursive: true }));

const sh = (cwd: string, script: string) => execFileSync('bash', ['-ec', script], { cwd, stdio: 'pipe' });
/** Flushing the whole file system would make these tests as slow as the busiest disk user. */
const replaceSync = (program: string): Programs => ({ spawnStream, run: (input) => run({ ...input, program }) });

function createFolder(): string {
  const root = join(mkdtempSync(join(base, 'case (1)+')), 'data');
  mkdirSync(root);
  sh(
    root,
    'mkdir dir cache; echo one >a; echo two >dir/b; echo six >dir/c; echo x >cache/x; ln -s a link; ln a ../outside',
  );
  return root;
}

const DEFAULTS = { programs: replaceSync('true'), exclude: ['cache'], displayName: 'the folder', stallMs: 60_000 };
const take = (root: string, options: Partial<FingerprintOptions> = {}, minBytes = 0) =>
  fingerprintFolder({ ...DEFAULTS, root, ...options }, minBytes, signal);

async function isNoticed(change: string, setUp = 'true'): Promise<boolean> {
  const root = createFolder();
  sh(root, setUp);
  const before = (await take(root))!;
  await before.awaitBarrier();
  sh(root, change);
  return (await take(root))!.digest !== before.digest;
}

describe.concurrent('the comparison across a stop', () => {
  const WAL = 'echo x >app.db; echo x >app.db-wal';
  const POSTGRES = 'mkdir -p pg/pg_wal pg/global; echo x >pg/pg_wal/000000010000000000000001';
  it.for<[string, string, string, string[]]>([
    ['a file that is saved again', 'true', 'echo two >dir/b', ['dir/b']],
    ['a file that is replaced', 'true', 'echo x >new; mv new dir/c', ['dir/c']],
    ['a removal', 'true', 'rm dir/b', ['.']],
    [
      'logs, locks and pid files',
      'mkdir logs; touch a.pid LOCK',
      'rm a.pid LOCK; date | tee a.log logs/b a-journal',
      [],
    ],
    ['the lock file of LMDB', 'true', 'date | tee dir/lock.mdb dir/data.mdb', ['dir/data.mdb']],
    ['the records of LevelDB', 'true', 'echo x >000003.log', ['000003.log']],
    ['a checkpoint', WAL, 'echo y >app.db; rm app.db-wal', []],
    ['a checkpoint that empties its log', WAL, 'echo y >app.db; : >app.db-wal', []],
    ['a save beside a checkpoint', WAL, 'echo y | tee app.db dir/b; rm app.db-wal', ['dir/b']],
    ['new rows in a log', WAL, 'echo y >>app.db-wal', ['app.db-wal']],
    ['new rows after an empty log', 'echo x >app.db; touch app.db-wal', 'echo y >app.db; rm app.db-wal', ['app.db']],
    ['the checkpoint of an excluded log', 'echo x | tee app.db cache/app.db-wal', 'echo y >app.db', ['app.db']],
    ['the checkpoint of PostgreSQL', POSTGRES, 'echo y | tee pg/global/pg_control dir/b', ['dir/b']],
    ['a snapshot beside an append-only file', 'echo x >dir/appendonly.aof', 'echo y >dir/dump.rdb', []],
  ])('judges %s', async ([, setUp, exit, written], { expect }) => {
    const root = createFolder();
    sh(root, setUp);
    const before = (await take(root))!;
    await before.awaitBarrier();
    sh(root, exit);
    const after = (await take(root, { since: before }))!;
    expect(listExitWrites(before.dataFiles, after.dataFiles)).toEqual(written);
  });
});

describe.concurrent('the fingerprint of a folder', () => {
  it.for([
    ['an edit with the same size and mtime', 'touch -r dir/b ../time; echo TWO >dir/b; touch -r ../time dir/b'],
    ['an edit through a hard link outside', 'touch -r a ../time; echo ONE >../outside; touch -r ../time a'],
    ['a new mode', 'chmod 600 dir/b'],
    ['any other write to the inode, as of an owner or an attribute', 'chown "$(id -u)" dir/b'],
    ['swapped names', 'mv dir/b dir/t; mv dir/c dir/b; mv dir/t dir/c'],
    ['a deleted file', 'touch -r dir ../time; rm dir/b; touch -r ../time dir'],
    ['a new link target', 'ln -sfn b link'],
    ['a copy in place of the folder', 'cd ..; cp -a data copy; mv data old; mv copy data'],
  ] as const)('differs after %s', async ([, change], { expect }) => {
    expect(await isNoticed(change)).toBe(true);
  });

  it('tells which of the sought names no entry has', async ({ expect }) => {
    const root = createFolder();
    sh(root, 'mkdir dir/rabbit@0a1b; touch dir/16384_init dumpxrdb old.level.dat');
    const soughtNames = ['*0a1b*', '[0-9]*[0-9]_init', 'dump.rdb', 'level.dat', 'b'];
    expect((await take(root, { soughtNames }))?.absentNames).toEqual(['dump.rdb', 'level.dat']);
  });

  it('ignores reads and excluded files', async ({ expect }) => {
    expect(await isNoticed('cat a dir/*; echo y >cache/x; echo y >cache/y')).toBe(false);
  });

  it.for([
    ['ignores the index of a SQLite database', 'touch db-wal', false],
    ['notices a `-shm` file that has no `-wal` file', 'true', true],
  ] as const)('%s', async ([, setUp, expected], { expect }) => {
    expect(await isNoticed('echo read 1<>db-shm', `truncate -s 32K db-shm; ${setUp}`)).toBe(expected);
  });

  it.for([
    ['files that changed', 'echo 2 >dir/b; echo n >dir/né', ['dir/b', 'dir/né']],
    ['folder of a deleted file', 'rm dir/b', ['dir']],
  ] as const)('names the %s', async ([, change, paths], { expect }) => {
    const root = createFolder();
    const since = (await take(root))!;
    await since.awaitBarrier();
    sh(root, change);
    expect((await take(root, { since }))!.changedPaths).toEqual(paths);
  });

  it('covers only the named file, if there is one', async ({ expect }) => {
    const root = createFolder();
    const since = (await take(root, { file: 'a' }))!;
    await since.awaitBarrier();
    sh(root, 'touch neighbour');
    expect((await take(root, { file: 'a' }))!.digest).toBe(since.digest);
    sh(root, 'echo 1 >>a');
    expect((await take(root, { file: 'a', since }))!.changedPaths).toEqual(['a']);
  });

  it('changes with the globs, even if they match nothing', async ({ expect }) => {
    const root = createFolder();
    expect((await take(root, { exclude: ['[a]'] }))!.digest).not.toBe((await take(root, { exclude: [] }))!.digest);
  });

  it('flushes the file system only after the tick of the last change has passed', async ({ expect }) => {
    const root = createFolder();
    const calls: unknown[] = [];
    const programs: Programs = {
      spawnStream,
      run(input) {
        calls.push([input.program, ...input.args, Date.now() - statSync(root).ctimeMs > 1000]);
        return run({ ...input, program: 'true' });
      },
    };
    expect(await (await take(root, { programs }))!.awaitBarrier()).toBe(true);
    expect(calls).toEqual([['sync', '--file-system', root, true]]);
  });

  it('has no barrier if the flush fails', async ({ expect }) => {
    expect(await (await take(createFolder(), { programs: replaceSync('false') }))!.awaitBarrier()).toBe(false);
  });
});

it('gives no fingerprint on tmpfs', async () => {
  expect(await take('/dev/shm')).toBeNull();
});

it('allows no reuse of little data, or after the clock was set back', async () => {
  const root = createFolder();
  expect(await take(root)).toMatchObject({ isReusable: true });
  expect(await take(root, {}, 2 ** 20)).toMatchObject({ isReusable: false });
  const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() - 60_000);
  onTestFinished(() => now.mockRestore());
  expect(await take(root)).toMatchObject({ isReusable: false });
});
