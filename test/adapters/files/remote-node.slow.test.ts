// What only a remote node needs. project-folder.slow.test.ts runs the rules for tracked files against it too.

import { createHash } from 'node:crypto';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { lstat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { measurePath } from '../../../src/adapters/disks/local-disk.ts';
import { localPlaintextFiles } from '../../../src/adapters/files/plaintext-files.ts';
import { ProjectFolders } from '../../../src/adapters/files/project-folder.ts';
import { NodeReader } from '../../../src/adapters/files/remote/node-reader.ts';
import { runProgram } from '../../../src/adapters/files/remote/node-writer.ts';
import { ReadSession } from '../../../src/adapters/files/remote/read-session.ts';
import { RemoteFolders } from '../../../src/adapters/files/remote/remote-folders.ts';
import { RemoteHostFiles } from '../../../src/adapters/files/remote/remote-host-files.ts';
import { RemoteNode } from '../../../src/adapters/files/remote/remote-node.ts';
import { RemotePlaintextFiles } from '../../../src/adapters/files/remote/remote-plaintext-files.ts';
import { restoreOnFailure } from '../../../src/adapters/files/remote/write-steps.ts';
import { Fault } from '../../../src/core/fault.ts';
import { recordIntent } from '../../../src/core/state/file-record.ts';
import type { Written } from '../../../src/ports/files.ts';
import { createDirectHelpers, type DirectHelpers } from './direct-helpers.ts';

let state: string;
let direct: DirectHelpers;
let node: RemoteNode;
let files: RemoteFolders;
let tracked: string[];

beforeEach(() => {
  state = mkdtempSync(join(tmpdir(), 'windlass-remote-'));
  direct = createDirectHelpers();
  tracked = [];
  node = new RemoteNode({ node: 'attic', helpers: direct.helpers, stateDir: state, listTracked: () => tracked });
  files = new RemoteFolders(node, Object.assign(new ProjectFolders(state), { materialize: async () => ({}) }));
});
afterEach(async () => {
  await node.close();
  rmSync(state, { recursive: true });
});

const getTree = (stack = 'shop'): string => join(state, 'stacks', stack, 'tree');
const readText = (path: string): string => readFileSync(join(getTree(), path), 'utf8');

function describeFiles(texts: Record<string, string>, before: Written = {}, stack = 'shop') {
  const hash = (text: string): string => createHash('sha1').update(`blob ${text.length}\0${text}`).digest('hex');
  return {
    directory: getTree(stack),
    files: Object.entries(texts).map(([path, text]) => ({
      path,
      mode: '100644' as const,
      oid: hash(text),
      inPlace: path === 'conf',
    })),
    before,
    saveTo: join(state, 'stacks', stack, 'saved'),
    read: async (oid: string) => Buffer.from(Object.values(texts).find((text) => hash(text) === oid)!),
  };
}

function loseConnection(): never {
  throw new Fault('ENGINE_UNREACHABLE', 'cut');
}

test('only changed files are sent', async () => {
  const before = await files.materialize(describeFiles({ a: 'unchanged content', b: 'old' }));
  direct.commands.length = 0;
  await files.materialize(describeFiles({ a: 'unchanged content', b: 'changed content' }, before));
  const sent = Buffer.concat(direct.commands.flatMap(({ stdin }) => stdin ?? []));
  expect([sent.includes('unchanged content'), sent.includes('changed content')]).toEqual([false, true]);
});

test('checking any number of stacks for drift costs one command', async () => {
  const inputs = [];
  for (const stack of ['a', 'b', 'c']) {
    const directory = getTree(stack);
    inputs.push({
      directory,
      written: await files.materialize(describeFiles({ 'x/y': '1' }, {}, stack)),
      mounted: [directory],
    });
    tracked.push(join(directory, 'x/y'));
  }
  direct.commands.length = 0;
  for (const input of inputs) expect(await files.edited(input)).toEqual([]);
  expect(direct.commands).toHaveLength(1);
});

test('a connection that is lost at any command tears no file, and the next run finishes', async () => {
  let written = await files.materialize(describeFiles({ conf: 'v0', 'a/b': 'v0' }));
  for (let cutAt = 1, isComplete = false; !isComplete; cutAt += 1) {
    const input = describeFiles({ conf: `v${cutAt}`, 'a/b': `v${cutAt}` }, written);
    let commands = 0;
    direct.beforeCommand = () => ++commands < cutAt || loseConnection();
    isComplete = await files.materialize(input).then(
      () => true,
      (error: Fault) => error.code !== 'ENGINE_UNREACHABLE' && Promise.reject(error),
    );
    for (const path of ['conf', 'a/b']) expect([`v${cutAt - 1}`, `v${cutAt}`]).toContain(readText(path));
    direct.beforeCommand = () => {};
    written = await files.materialize({ ...input, before: recordIntent(written, input.files) });
    expect([readText('conf'), readText('a/b')]).toEqual([`v${cutAt}`, `v${cutAt}`]);
    expect(readdirSync(getTree(), { recursive: true }).sort()).toEqual(['a', 'a/b', 'conf']);
  }
});

test('names with braces and quotes are written, updated and removed', async () => {
  const name = `{{}}/{} it's "$HOME" \\ #{}`;
  const before = await files.materialize(describeFiles({ [name]: '1' }));
  const written = await files.materialize(describeFiles({ [name]: '2' }, before));
  expect(readText(name)).toBe('2');
  await files.materialize(describeFiles({}, written));
  expect(readdirSync(getTree())).toEqual([]);
});

test('a write in place that fails halfway leaves the old content', async () => {
  await files.materialize(describeFiles({ conf: 'old' }));
  const tear = runProgram('dd', 'if=/dev/zero', 'of=./conf', 'count=1');
  const actions = [restoreOnFailure('./conf', 3n, [...tear, '-false'])];
  await expect(node.write(getTree(), (writer) => writer.runOrThrow([{ folder: '', actions }]))).rejects.toMatchObject({
    code: 'FILES_FAILED',
  });
  expect(readText('conf')).toBe('old');
});

test('a folder that becomes a link after planning is not written through', async () => {
  const before = await files.materialize(describeFiles({ 'a/b': '1' }));
  mkdirSync(join(getTree(), 'other'));
  const input = describeFiles({ 'a/b': '2' }, before);
  const read = (oid: string) => {
    renameSync(join(getTree(), 'a'), join(getTree(), 'moved'));
    symlinkSync('other', join(getTree(), 'a'));
    return input.read(oid);
  };
  await expect(files.materialize({ ...input, read })).rejects.toMatchObject({ code: 'FILES_FAILED' });
  expect(readdirSync(join(getTree(), 'other'))).toEqual([]);
});

test('an unreachable node is not reported as having no files', async () => {
  const written = await files.materialize(describeFiles({ a: '1' }));
  direct.beforeCommand = loseConnection;
  const directory = getTree();
  const calls = [
    files.exists(directory),
    files.changed(directory, written),
    files.edited({ directory, written, mounted: [directory] }),
    new RemoteHostFiles(node).stat(directory),
  ];
  for (const result of await Promise.allSettled(calls))
    expect(result).toMatchObject({ reason: { code: 'ENGINE_UNREACHABLE' } });
});

test('untracked files are listed, saved, moved and removed', async () => {
  const directory = getTree();
  const written = await files.materialize(describeFiles({ 'd/a': '1' }));
  writeFileSync(join(directory, 'd/db'), 'data');
  expect(await files.listUntracked({ directory, written, folder: directory, except: '', limit: 5 })).toEqual(['d/db']);
  expect(readFileSync((await files.saveCopy(directory, 'd/db', join(directory, '../saved')))!, 'utf8')).toBe('data');
  await expect(files.move(directory, 'd/db', 'd/a')).rejects.toMatchObject({ code: 'FILE_IN_THE_WAY' });
  await files.move(directory, 'd/db', 'e/f/db');
  expect(readText('e/f/db')).toBe('data');
  await files.removeFolder(join(state, 'stacks/shop'));
  expect(readdirSync(join(state, 'stacks'))).toEqual([]);
});

test('decrypted files are private, keep their inode on request, and are pruned', async () => {
  const plaintext = new RemotePlaintextFiles(node, localPlaintextFiles);
  const directory = join(state, 'stacks/shop/decrypted');
  const write = (name: string, text: string) =>
    plaintext.write(directory, {
      path: join(directory, name),
      content: Buffer.from(text),
      executable: false,
      inPlace: true,
    });
  const path = join(directory, 'a/key');
  await write('a/key', 'first secret');
  await write('b/old', 'old');
  const [{ ino }, fingerprint] = [statSync(path), await plaintext.fingerprint(path)];
  await write('a/key', 'second');
  expect([
    readFileSync(path, 'utf8'),
    statSync(path).ino,
    statSync(path).mode & 0o777,
    statSync(directory).mode & 0o777,
  ]).toEqual(['second', ino, 0o644, 0o700]);
  expect(await plaintext.fingerprint(path, fingerprint)).not.toBe(fingerprint);
  await plaintext.prune(directory, [path]);
  expect(readdirSync(directory, { recursive: true }).sort()).toEqual(['a', 'a/key']);
  await plaintext.prune(directory, []);
  expect(await plaintext.fingerprint(path)).toBeNull();
});

test('host paths follow absolute links, and a dangling link is not a missing path', async () => {
  const host = new RemoteHostFiles(node);
  mkdirSync(join(state, 'disk/data'), { recursive: true });
  symlinkSync(join(state, 'disk'), join(state, 'link'));
  symlinkSync(join(state, 'unmounted'), join(state, 'dangling'));
  expect(await host.inspect(join(state, 'link/data'))).toMatchObject({
    kind: 'directory',
    realPath: join(state, 'disk/data'),
    isEmpty: true,
  });
  expect(await host.inspect(join(state, 'link/none'))).toBeNull();
  await expect(host.inspect(join(state, 'dangling/data'))).rejects.toMatchObject({ code: 'OVERLAY_UNAVAILABLE' });
  expect((await Array.fromAsync(host.walk(join(state, 'link')))).map(({ path }) => path)).toEqual(['', 'data']);
});

test('a file is missing only if it is, whatever words `stat` has for its errors', async () => {
  const session = new ReadSession(direct.helpers);
  const reader = new NodeReader('attic', {
    run: async (call) =>
      call.command.includes('stat')
        ? { exitCode: 123, stdout: Buffer.alloc(0), stderr: 'stat: os error\n' }
        : session.run(call),
  });
  expect(await reader.lstat(join(state, 'absent'))).toBeNull();
  await expect(reader.lstat(state)).rejects.toMatchObject({ code: 'FILES_FAILED' });
  await session.close();
});

test('times are exact, and the disk is measured', async () => {
  const { mtimeNs, ctimeNs } = await lstat(state, { bigint: true });
  expect(await node.reader.lstat(state)).toMatchObject({ mtimeNs, ctimeNs });
  const space = await node.reader.measureDisk(state);
  expect(space!.totalBytes! / (await measurePath(state)).totalBytes!).toBeCloseTo(1, 1);
});
