// Tests the restic repositories inside a folder store with the real restic. The tests build on each other, because each
// new repository takes seconds.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { exportArchive, importArchive } from '../../src/adapters/archive/export-import.ts';
import { withReplicas } from '../../src/adapters/archive/with-replicas.ts';
import { streamRegularFile, writeStreamAtomically } from '../../src/adapters/files/stream-file.ts';
import { archivedFiles } from '../../src/adapters/payload/archived-files.ts';
import { openFolderFiles, readRange, toFilePath } from '../../src/adapters/restic/repository-files.ts';
import { RepositoryKey } from '../../src/adapters/restic/repository-key.ts';
import { openArchiveStore } from '../../src/bootstrap/archive-store.ts';
import { sha256Hex } from '../../src/core/archive/canonical-json.ts';
import { toStream } from '../../src/core/async/to-stream.ts';
import { copyArchive } from '../../src/operations/archive/copy-archive.ts';
import type { ArchiveStore } from '../../src/ports/archive-store.ts';
import { readAll } from '../adapters/archive/store-fixture.ts';
import {
  backUpFolder,
  flipByte,
  listFiles,
  measureFolder,
  putManifest,
  readArchivedFile,
  signal,
  type TreeArchive,
  takeSnapshot,
} from '../adapters/restic/store-fixture.ts';
import { payloadOf } from '../core/archive/sample.ts';

const TIMEOUT = { timeout: 300_000 };
const MIB = 1024 * 1024;
const dir = fs.mkdtempSync(join(tmpdir(), 'wlt-in-store-'));
const data = join(dir, 'data');
const photo = randomBytes(2 * MIB);
const ODD_NAME = Buffer.from('n\xff"}{"path":*[', 'latin1');

const open = (name: string): ArchiveStore =>
  openArchiveStore({ kind: 'dir', directory: join(dir, name) }, { stateDir: join(dir, 'state') } as never).store;
const [main, replica] = [open('main'), open('replica')];
const repositoryOf = (store: string): string => join(dir, store, 'restic-nodes/local');
const report = vi.fn();
const copy = (id: string, from: ArchiveStore, to: ArchiveStore, repair = false) =>
  copyArchive(id, { from, to, repair, report, check: () => '', sleep: async () => {}, signal });
let first: TreeArchive;
let second: TreeArchive;

beforeAll(async () => {
  fs.mkdirSync(join(data, 'album [1]/empty'), { recursive: true });
  fs.writeFileSync(join(data, 'album [1]/photo'), photo);
  fs.linkSync(join(data, 'album [1]/photo'), join(data, 'album [1]/same'));
  fs.writeFileSync(Buffer.concat([Buffer.from(`${data}/`), ODD_NAME]), 'odd');
  fs.writeFileSync(join(data, 'tool'), 'x');
  fs.chmodSync(join(data, 'tool'), 0o4755);
  fs.truncateSync(join(data, 'tool'), 4 * MIB);
  fs.symlinkSync('../elsewhere', join(data, 'link'));
  execFileSync('mkfifo', [join(data, 'pipe')]);
  first = await backUpFolder(main, dir);
  fs.writeFileSync(join(data, 'new'), randomBytes(MIB / 8));
  second = await backUpFolder(main, dir);
}, TIMEOUT.timeout);

afterAll(async () => {
  await main.close();
  await replica.close();
  fs.rmSync(dir, { recursive: true, force: true });
});

it('lists entries without reading their content', TIMEOUT, async () => {
  const [pack] = listFiles(repositoryOf('main'));
  fs.renameSync(pack!, join(dir, 'pack'));
  const list = async (path: string) => (await Array.fromAsync(main.trees!.list(first.payload, path, signal))).flat();
  const [all, album, none] = [await list(''), await list('album [1]'), await list('album*')];
  fs.renameSync(join(dir, 'pack'), pack!);
  expect(all).toHaveLength(9);
  expect(all[0]).toMatchObject({ path: '.', type: 'directory' });
  expect(all.find(({ path }) => path === 'link')).toMatchObject({ type: 'symlink', linkTarget: '../elsewhere' });
  expect(all.find(({ path }) => path === 'tool')).toMatchObject({ size: 4 * MIB });
  expect(album.map(({ path }) => path)).toEqual(['album [1]', 'album [1]/empty', 'album [1]/photo', 'album [1]/same']);
  expect(none).toEqual([]);
});

it('extracts hard links, holes and odd names, and leaves out pipes and setuid bits', TIMEOUT, async () => {
  const extraction = archivedFiles.beginExtraction(dir, ['out']);
  await extraction.addTree(
    (visitor) => main.trees!.scan(first.payload, '', visitor, signal),
    (name) => `out/${name}`.replace(/\/$/, ''),
  );
  const { skipped } = extraction.commit();
  extraction.close();
  const stat = (path: string) => fs.lstatSync(join(dir, 'out', path));
  expect(skipped).toEqual([{ path: 'out/pipe', reason: 'it is a named pipe' }]);
  expect(fs.readFileSync(join(dir, 'out/album [1]/same')).equals(photo)).toBe(true);
  expect(stat('album [1]/same').ino).toBe(stat('album [1]/photo').ino);
  expect(stat('tool').mode & 0o7777).toBe(0o755);
  expect(stat('tool').size).toBe(4 * MIB);
  expect(stat('tool').blocks * 512).toBeLessThan(MIB);
  expect(fs.readFileSync(Buffer.concat([Buffer.from(`${dir}/out/`), ODD_NAME]), 'utf8')).toBe('odd');
});

it('sends a replica only what has changed, and reads from it what the main store has lost', TIMEOUT, async () => {
  expect((await copy(first.id, main, replica)).sizeBytes).toBeGreaterThan(2 * MIB);
  expect(report).toHaveBeenCalledWith(expect.any(String), expect.any(Number), first.payload.blob.sizeBytes);
  expect((await copy(second.id, main, replica)).sizeBytes).toBeLessThan(MIB / 4);
  fs.renameSync(repositoryOf('main'), join(dir, 'away'));
  const both = withReplicas(main, [{ name: 'offsite', store: replica }]);
  const onBytes = vi.fn();
  const [alone, combined] = [await main.verify(first.id), await both.verify(first.id, signal, 'sample', onBytes)];
  const content = await readArchivedFile(both, first, 'album [1]/photo');
  fs.renameSync(join(dir, 'away'), repositoryOf('main'));
  expect(alone.wrong).toMatchObject([{ what: 'missing' }]);
  expect(combined.wrong).toEqual([]);
  expect(onBytes).toHaveBeenLastCalledWith(first.payload.blob.digest, expect.any(Number), first.payload.blob.sizeBytes);
  expect(content.equals(photo)).toBe(true);
});

it.each(['/', '/data', '/data/album [1]'])('finds damage in the list of the folder %s', TIMEOUT, async (folder) => {
  const restic = (...args: string[]): Buffer =>
    execFileSync('restic', ['-r', repositoryOf('main'), '--insecure-no-password', '--no-cache', '--no-lock', ...args]);
  const { snapshot } = first.payload.restic!;
  const id = sha256Hex(restic('cat', 'tree', `${snapshot}:${folder}`));
  const key = await RepositoryKey.open(openFolderFiles(`${repositoryOf('main')}/`));
  const [blob] = listFiles(join(repositoryOf('main'), 'index'))
    .flatMap((index) => JSON.parse(key.unseal(fs.readFileSync(index))!).packs)
    .flatMap((pack) => pack.blobs.filter((found) => found.id === id).map(({ offset }) => ({ pack: pack.id, offset })));
  const pack = join(repositoryOf('main'), toFilePath('data/', blob.pack));
  flipByte(pack, blob.offset + 20);
  const { wrong } = await main.verify(first.id).finally(() => flipByte(pack, blob.offset + 20));
  expect(wrong).toMatchObject([{ what: 'damaged' }]);
});

it('finds a damaged pack, and repairs it from the replica', TIMEOUT, async () => {
  flipByte(listFiles(repositoryOf('main'))[0]!);
  expect((await main.verify(first.id)).wrong).toMatchObject([{ what: 'damaged' }]);
  await copy(first.id, replica, main, true);
  expect((await main.verify(second.id)).wrong).toEqual([]);
});

it('stores a stream beside the folders', TIMEOUT, async () => {
  const writer = await main.repositories!.open('db', signal);
  const put = await writer.put(toStream(Buffer.from('a tar')), { stack: 'db', signal });
  const plain = { format: 'tar', plainDigest: put.blob.digest, plainBytes: put.blob.sizeBytes } as const;
  const id = await putManifest(main, [{ ...payloadOf('data', ''), ...plain, ...put }], 'db');
  await writer.close();
  await copy(id, main, replica);
  expect(await replica.hasBlob(put.blob.digest)).toBe(false);
  expect((await readAll(replica.readBlob(put.blob.digest))).toString()).toBe('a tar');
});

it('exports a repository that restic reads alone, and imports it again', TIMEOUT, async () => {
  const file = join(dir, 'export.bak');
  await writeStreamAtomically(file, exportArchive(main, first.id), signal);
  execFileSync('tar', ['-xf', file, '-C', dir, 'restic']);
  const args = ['-r', join(dir, 'restic'), '--insecure-no-password', '--no-cache', '--no-lock'];
  const dumped = execFileSync('restic', [...args, 'dump', 'latest', '/data/album [1]/photo'], { maxBuffer: 3 * MIB });
  expect(dumped.equals(photo)).toBe(true);
  await replica.remove(first.id);
  await replica.collect();
  expect(await replica.trees!.locate(first.payload.restic!)).toBeNull();
  await importArchive(replica, streamRegularFile(file), { readRange: (from, count) => readRange(file, from, count) });
  expect((await replica.verify(first.id)).wrong).toEqual([]);
});

it('prunes nothing under a running backup, and frees the space afterwards', TIMEOUT, async () => {
  fs.rmSync(join(data, 'album [1]'), { recursive: true });
  const writer = await main.repositories!.open('sso', signal);
  const payload = await takeSnapshot(writer, dir);
  await main.remove(first.id);
  await main.remove(second.id);
  await main.collect();
  expect(measureFolder(repositoryOf('main'))).toBeGreaterThan(2 * MIB);
  const id = await putManifest(main, [payload]);
  await writer.close();
  await main.collect();
  expect(measureFolder(repositoryOf('main'))).toBeLessThan(MIB);
  expect((await main.verify(id)).wrong).toEqual([]);
  expect(fs.readdirSync(join(repositoryOf('main'), 'locks'))).toEqual([]);
});
