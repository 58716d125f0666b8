// Counts the requests and bytes that encrypted stores exchange with their servers, and checks that no cache hides damage.
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, truncateSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { DiskCache } from '../../../src/adapters/archive/remote/disk-cache.ts';
import { RemoteStore } from '../../../src/adapters/archive/remote/remote-store.ts';
import { withDeadline } from '../../../src/adapters/archive/remote/retry.ts';
import { S3Objects } from '../../../src/adapters/archive/s3/s3-objects.ts';
import { SftpObjects } from '../../../src/adapters/archive/sftp/sftp-objects.ts';
import { withCache } from '../../../src/adapters/restic/cached-files.ts';
import { withPackReader } from '../../../src/adapters/restic/pack-reader.ts';
import { openRemoteFiles } from '../../../src/adapters/restic/repository-files.ts';
import { sha256Hex } from '../../../src/core/archive/canonical-json.ts';
import { confirmKeptArchives } from '../../../src/operations/archive/confirm-kept.ts';
import { encryptObjects, generateAgeKey, locateEncrypted } from './encryption/encryption-fixture.ts';
import { S3Double } from './s3/s3-double.ts';
import { SftpDouble } from './sftp/sftp-double.ts';
import { catchFaultCode, createS3Config, createSftpConfig, putArchives } from './store-fixture.ts';

const ROOT = 'restic-nodes/local/';
const KEY = await generateAgeKey();

function createFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'wl-cache-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Each call of `open` stands for a new process with the same state directory. */
function connect<Double extends S3Double | SftpDouble>(double: Double) {
  onTestFinished(() => double.stop());
  const folder = createFolder();
  const open = () => {
    const cache = new DiskCache(folder);
    const plain =
      double instanceof S3Double
        ? new S3Objects({ config: createS3Config(double) })
        : new SftpObjects({ config: createSftpConfig(double), cache });
    onTestFinished(() => plain.close());
    const objects = encryptObjects(plain, KEY);
    return { plain, store: new RemoteStore({ objects, cache }), files: openRemoteFiles(objects, ROOT, cache) };
  };
  const count = async (work: () => Promise<unknown>): Promise<number> => {
    double.calls.length = 0;
    await work();
    return double.calls.length;
  };
  return { double, open, count, ...open() };
}

describe.each([
  { name: 'S3', start: () => S3Double.start() },
  { name: 'SFTP', start: () => SftpDouble.start() },
])('a store on $name', ({ start }) => {
  it('downloads each manifest once, and lists once for many removals', async () => {
    const { plain, store, open, count } = connect(await start());
    const readAll = async (): Promise<void> => {
      const other = open().store;
      for (const { id } of await other.list()) await other.manifest(id, 'cached');
    };
    await putArchives(store, 1);
    await readAll();
    const withOne = await count(readAll);
    await putArchives(store, 5);
    await readAll();
    expect(await count(readAll)).toBe(withOne);

    const [first, ...others] = (await store.list()).map(({ id }) => id);
    const list = vi.spyOn(plain, 'list');
    await store.remove(first!);
    const listings = list.mock.calls.length;
    await store.removeMany(others, { mayRemove: (id) => id !== others[0], onRemoved() {}, onRefused() {} });
    expect(list).toHaveBeenCalledTimes(2 * listings);
    expect(await store.list()).toMatchObject([{ id: others[0] }]);

    await plain.remove(locateEncrypted(KEY, `manifests/${others[0]}.sig`));
    expect(await store.list()).toMatchObject([{ kind: 'damaged' }]);
  });

  it('keeps the signature of a pinned archive whose manifest is away', async () => {
    const { plain, store } = connect(await start());
    await putArchives(store, 1);
    const { id } = (await store.list())[0]!;
    await plain.remove(locateEncrypted(KEY, `manifests/${id}.json`));
    const signature = locateEncrypted(KEY, `manifests/${id}.sig`);
    await store.collect([id]);
    expect(await plain.getSize(signature)).not.toBeNull();
    await store.collect();
    expect(await plain.getSize(signature)).toBeNull();
  });

  it('reads only the range that is asked for, and joins many small reads', async () => {
    const { plain, files, count } = connect(await start());
    const pack = randomBytes(4_300_000);
    await files.write('data/00/pack', pack);
    for (const offset of [0, 65_436, 65_500, 131_072, pack.length - 50]) {
      const read = async () =>
        expect(await files.read('data/00/pack', offset, 100)).toEqual(pack.subarray(offset, offset + 100));
      expect(await count(read)).toBeLessThan(20);
    }
    const stream = vi.spyOn(plain, 'stream');
    const reader = withPackReader(files);
    const chunks: Uint8Array[] = [];
    for (let offset = 0; offset < pack.length; offset += 7_000)
      chunks.push((await reader.read('data/00/pack', offset, 7_000))!);
    expect(Buffer.concat(chunks).equals(pack)).toBe(true);
    expect(stream.mock.calls.length).toBeLessThan(8);
  });
});

describe('damage that no listing shows', () => {
  it('stops a prune, and is listed from then on', async () => {
    const { double, store, open } = connect(await S3Double.start());
    await putArchives(store, 2);
    const entries = await store.list();
    const { id } = entries[0]!;
    double.behave = ({ key }) => (key === locateEncrypted(KEY, `manifests/${id}.json`) ? { kind: 'spoil' } : null);
    const decisions = entries.map((entry) => ({ id: entry.id, isKept: entry.id === id, why: [] }));
    expect(await catchFaultCode(confirmKeptArchives(store, { check: () => '' }, entries, decisions))).toBe(
      'ARCHIVE_DAMAGED',
    );
    expect(await open().store.list()).toContainEqual(expect.objectContaining({ id, kind: 'damaged' }));
  });

  it('takes an index out of the cache once an uncached read has found it', async () => {
    const { double, files, open } = connect(await S3Double.start());
    const index = randomBytes(100);
    const path = `index/${sha256Hex(index)}`;
    await files.write(path, index);
    const readCached = async (): Promise<Uint8Array | null> => {
      const view = withCache(open().files);
      await view.list('index/');
      return await view.read(path, 0, 1_000);
    };
    await readCached();
    double.behave = ({ key }) => (key.includes(path) ? { kind: 'spoil' } : null);
    expect(await readCached()).toEqual(index);
    expect(await catchFaultCode(files.read(path, 0, 1_000))).toBe('ARCHIVE_DAMAGED');
    expect(await catchFaultCode(readCached())).toBe('ARCHIVE_DAMAGED');
  });
});

it('lists few SFTP folders again, yet finds a lost pack at once and a cut one in turn', async () => {
  const { double, plain, count } = connect(await SftpDouble.start());
  const locate = (path: string): string => double.pathOf(`/archives/data/${path}`);
  for (let folder = 1; folder <= 32; folder++) {
    mkdirSync(locate(`${folder}`), { recursive: true });
    writeFileSync(locate(`${folder}/pack`), 'content');
    utimesSync(locate(`${folder}`), folder, folder);
  }
  const list = () => plain.list('data/', 'cached');
  const all = await count(list);
  expect(await count(list)).toBeLessThan(all / 3);
  rmSync(locate('9/pack'));
  truncateSync(locate('8/pack'), 1);
  for (let turn = 0; turn < 4; turn++) expect(await list()).toHaveLength(31);
  expect(await list()).toContainEqual(expect.objectContaining({ key: 'data/8/pack', sizeBytes: 1 }));

  // The daily check sees every pack of a store of this size.
  for (const { key } of await list()) truncateSync(double.pathOf(`/archives/${key}`), 2);
  expect((await plain.list('data/', 'recent')).map(({ sizeBytes }) => sizeBytes)).toEqual(Array(31).fill(2));
});

it('writes to a bucket that neither deletes nor overwrites, after an interrupted copy and a refused prune', async () => {
  const { double, store, open } = connect(await S3Double.start());
  double.behave = ({ method, key }) =>
    method === 'PUT' && key.endsWith('.json.age') ? { kind: 'answer', status: 400 } : null;
  expect(await catchFaultCode(putArchives(store, 1))).toBe('ARCHIVE_FAILED');
  await store.close();
  double.behave = ({ method, key }) =>
    method !== 'GET' && double.objects.has(key)
      ? { kind: 'answer', status: 409, code: 'ObjectLockedByBucketPolicy' }
      : null;
  await putArchives(store, 1);
  expect(await catchFaultCode(store.remove((await store.list())[0]!.id))).toBe('ARCHIVE_DENIED');
  await putArchives(open().store, 2);
  expect(await store.list()).toHaveLength(2);
});

it('prunes a bucket that is too full for a marker', async () => {
  const { double, store } = connect(await S3Double.start());
  await putArchives(store, 1);
  double.behave = ({ method }) => (method === 'PUT' ? { kind: 'answer', status: 507 } : null);
  expect(await store.remove((await store.list())[0]!.id)).toBe(true);
  await store.collect();
  expect([...double.objects.keys()].filter((key) => key.includes('blobs/'))).toEqual([]);
});

it.each(['has begun', 'has ended'])(
  'spares the blobs of a backup that %s during a prune without a marker',
  async (how) => {
    const { double, plain, store, open } = connect(await S3Double.start());
    await putArchives(store, 1);
    await store.remove((await store.list())[0]!.id);
    const listBlobs = () => [...double.objects.keys()].filter((key) => key.includes('blobs/')).sort();
    const blobs = listBlobs();
    double.behave = ({ method }) => (method === 'PUT' ? { kind: 'answer', status: 507 } : null);
    const list = plain.list.bind(plain);
    const spy = vi.spyOn(plain, 'list').mockImplementation(async (...args) => {
      // The cap is lifted after the prune has looked for writers and read the manifests.
      if (args[0].includes('blobs/')) {
        spy.mockRestore();
        double.behave = () => null;
        await putArchives(open().store, how === 'has ended' ? 1 : 0);
      }
      return await list(...args);
    });
    expect(await store.collect()).toMatchObject({ blobs: 0, deferred: expect.any(String) });
    expect(listBlobs()).toEqual(blobs);
  },
);

it('prunes nothing without a marker if the key may delete, but not write', async () => {
  const { double, store } = connect(await S3Double.start());
  await putArchives(store, 1);
  const keys = [...double.objects.keys()];
  double.behave = ({ method }) => (method === 'PUT' ? { kind: 'answer', status: 403, code: 'AccessDenied' } : null);
  expect(await catchFaultCode(store.remove((await store.list())[0]!.id))).toBe('ARCHIVE_DENIED');
  expect(await catchFaultCode(store.collect())).toBe('ARCHIVE_DENIED');
  expect([...double.objects.keys()]).toEqual(keys);
});

it('gives a transfer time for as long as it moves', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const transfer = (pauseMs: number) =>
    withDeadline(1_000, undefined, async (_signal, onProgress) => {
      for (let chunk = 0; chunk < 5; chunk++) {
        vi.advanceTimersByTime(pauseMs);
        await Promise.resolve().then(onProgress);
      }
    });
  await expect(transfer(900)).resolves.toBeUndefined();
  await expect(transfer(1_100)).rejects.toMatchObject({ name: 'TransientError' });
});

it('keeps the cache within its limit across processes, and ignores a partial entry', async () => {
  const folder = createFolder();
  const open = () => new DiskCache(folder, 32 * 4096);
  for (let file = 0; file < 50; file++) await open().put(`${file}`, 'v1', Buffer.from('content'));
  expect(readdirSync(folder).length).toBeLessThanOrEqual(32);
  expect(await open().get('49', 'v1')).toEqual(Buffer.from('content'));
  expect(await open().get('49', 'v2')).toBeNull();
  truncateSync(join(folder, sha256Hex('49')), 35);
  expect(await open().get('49', 'v1')).toBeNull();
});
