// The list that Windlass reads from a repository's files equals the one that the real restic prints.
import { execFileSync } from 'node:child_process';
import { chmodSync, linkSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { run, spawnStream } from '../../../../src/adapters/process/run.ts';
import { listTree, listTreeQuickly } from '../../../../src/adapters/restic/in-store/read-tree.ts';
import { StoreSession } from '../../../../src/adapters/restic/store-session.ts';
import { createEmptyRepository } from './empty-repository.ts';

const root = mkdtempSync(join(tmpdir(), 'windlass-list-tree-'));
const FILES = ['a/x', 'a/y/z', 'a.b', 'a b/é', 'B/1', 'same/1/f', 'same/2/f', 'q/"a"\\\n\t', 'z/last', '\u{1f40b}/f'];
let session: StoreSession;
let snapshot: string;

beforeAll(async () => {
  const data = join(root, 'data');
  for (const path of FILES) {
    mkdirSync(dirname(join(data, path)), { recursive: true });
    writeFileSync(join(data, path), path);
  }
  for (const name of ['empty', 'also-empty']) mkdirSync(join(data, name));
  writeFileSync(Buffer.concat([Buffer.from(`${data}/latin-`), Buffer.of(0xe9)]), 'not UTF-8');
  linkSync(join(data, 'a/x'), join(data, 'z/link'));
  symlinkSync('../a/x', join(data, 'z/symlink'));
  chmodSync(join(data, 'B'), 0o2750);
  execFileSync('mkfifo', [join(data, 'pipe')]);
  const files = await createEmptyRepository(join(root, 'repository'));
  const backUp = ['backup', '--repo', join(root, 'repository'), '--insecure-no-password', '--no-cache', '--json', '-q'];
  snapshot = JSON.parse(execFileSync('restic', [...backUp, 'data'], { cwd: root, encoding: 'utf8' })).snapshot_id;
  const options = { programs: { run, spawnStream }, program: 'restic', cacheDirectory: null, files };
  session = await StoreSession.open(options, undefined);
}, 60_000);
afterAll(() => {
  session.close();
  rmSync(root, { recursive: true });
});

it.each(['', 'a', 'a/y/z', 'a b', 'same', 'empty', 'q', 'missing'])(
  'has the entries of restic below "%s", in the same order, and starts no restic',
  async (path) => {
    const expected = await Array.fromAsync(listTree(session, snapshot, path));
    const reader = { files: session.files, signal: session.signal, restic: null };
    expect((await Array.fromAsync(listTreeQuickly(reader, snapshot, path))).flat()).toEqual(expected);
    expect(expected.length === 0).toBe(path === 'missing');
  },
);

it('lets restic list the rest after a folder that cannot be read here', async () => {
  let reads = 0;
  const read = (path, ...range) =>
    path.startsWith('data/') && ++reads > 3 ? Promise.resolve(null) : session.files.read(path, ...range);
  const reader = { files: { ...session.files, read }, signal: session.signal, restic: session.restic };
  const entries = (await Array.fromAsync(listTreeQuickly(reader, snapshot, ''))).flat();
  expect(reads).toBe(4);
  expect(entries).toEqual(await Array.fromAsync(listTree(session, snapshot, '')));
});
