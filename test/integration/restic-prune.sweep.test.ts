// Tests with the real restic that a prune frees its space despite a full disk or a crash, and frees none in doubt.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { withRepository } from '../../src/adapters/archive/with-repository.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { StoreRepositories } from '../../src/adapters/restic/in-store/store-repositories.ts';
import { openFolderFiles } from '../../src/adapters/restic/repository-files.ts';
import { RepositoryKey } from '../../src/adapters/restic/repository-key.ts';
import { sha256Hex } from '../../src/core/archive/canonical-json.ts';
import { Fault } from '../../src/core/fault.ts';
import {
  backUpFolder,
  flipByte,
  listFiles,
  measureFolder,
  readArchivedFile,
  signal,
} from '../adapters/restic/store-fixture.ts';
import { sweep } from '../sweep.ts';

const MIB = 1024 * 1024;

/** The repository has a quota. Like a bucket, a store that is not measurable does not tell how much of it is left. */
function setUp({ isMeasurable = false } = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'wlt-prune-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  const repository = join(dir, 'store/restic-nodes/local/');
  for (const folder of [repository, join(dir, 'data')]) mkdirSync(folder, { recursive: true });
  let quotaBytes = 500 * MIB;
  const measureFree = (): number => quotaBytes - measureFolder(repository);
  const files = openFolderFiles(repository);
  // Changes take turns, so that the folder can be measured.
  let last: Promise<unknown> = Promise.resolve();
  const inTurn = <T>(work: () => Promise<T>): Promise<T> => {
    const result = last.then(work, work);
    last = result;
    return result;
  };
  const repositories = new StoreRepositories({
    programs: { run, spawnStream },
    cacheDirectory: null,
    openFiles: () => ({
      ...files,
      remove: (path) => inTurn(() => files.remove(path)),
      write: (path, bytes) =>
        inTurn(async () => {
          if (bytes.length > measureFree()) throw new Fault('ARCHIVE_NO_SPACE', 'the quota is used up');
          await files.write(path, bytes);
        }),
    }),
    formatAddress: () => null,
    directory: join(dir, 'records'),
    beforeAdding: async () => {},
    freeBytes: () => inTurn(async () => (isMeasurable ? measureFree() : null)),
  });
  const holdsElsewhere = repositories.contains.bind(repositories);
  const bare = new DirStore({ directory: join(dir, 'store'), holdsElsewhere });
  const store = { ...withRepository(bare, repositories), repositories };
  onTestFinished(() => store.close());
  return {
    dir,
    store,
    files,
    repository,
    setFree(bytes: number): void {
      quotaBytes = measureFolder(repository) + bytes;
    },
    /** Gives the named files new content of these sizes, and backs up all files. */
    backUp(sizes: Readonly<Record<string, number>>) {
      for (const [name, size] of Object.entries(sizes)) writeFileSync(join(dir, 'data', name), randomBytes(size));
      return backUpFolder(store, dir);
    },
    /** Throws unless plain restic finds the repository intact. */
    check: () =>
      execFileSync('restic', ['-r', repository, '--insecure-no-password', '--no-cache', 'check', '--read-data']),
  };
}

it('rewrites a pack on a full disk, in the space of the reserve', async () => {
  const { store, repository, backUp, setFree, check } = setUp({ isMeasurable: true });
  const old = await backUp({ kept: 100_000, changing: 2 * MIB });
  await backUp({ changing: 2 * MIB });
  setFree(0);
  await store.remove(old.id);
  expect((await store.collect()).deferred).toBeUndefined();
  expect(measureFolder(repository)).toBeLessThan(2.5 * MIB);
  expect(measureFolder(join(repository, 'reserve'))).toBeGreaterThan(100_000);
  check();
});

it('deletes whole packs from a store that is over its quota, and reports what it cannot rewrite', async () => {
  const { store, repository, backUp, setFree, check } = setUp();
  const expired = [await backUp({ kept: 2 * MIB, changing: MIB }), await backUp({ changing: MIB })];
  await backUp({ changing: 10 });
  setFree(-100_000);
  for (const { id } of expired) await store.remove(id);
  expect((await store.collect()).deferred).toBeDefined();
  expect(measureFolder(repository)).toBeLessThan(3.1 * MIB);
  check();
  setFree(10 * MIB);
  expect((await store.collect()).deferred).toBeUndefined();
  expect(measureFolder(repository)).toBeLessThan(2.1 * MIB);
});

it('gives up the progress of a first backup once a store that cannot be measured is full', async () => {
  const { dir, store, repository, backUp, setFree } = setUp();
  const old = await backUp({ changing: MIB });
  await backUp({ changing: 10 });
  const interrupted = await store.repositories.open('other', signal);
  await interrupted.openNode!('local', signal);
  await interrupted.close();
  await store.remove(old.id);
  expect((await store.collect()).deferred).toBeDefined();
  setFree(0);
  await expect(backUpFolder(store, dir, 'other')).rejects.toMatchObject({ code: 'ARCHIVE_NO_SPACE' });
  expect((await store.collect()).deferred).toBeUndefined();
  expect(measureFolder(repository)).toBeLessThan(MIB / 2);
});

/** Each trouble returns the function that ends it. */
const TROUBLES = {
  away(path: string) {
    renameSync(path, `${path}.away`);
    return () => renameSync(`${path}.away`, path);
  },
  wrong(path: string) {
    flipByte(path, 20);
    return () => flipByte(path, 20);
  },
};

/** Makes three archives and removes the first. Returns the second with its files in a folder, the largest first. */
async function expireFirst({ store, repository, backUp }: ReturnType<typeof setUp>) {
  const first = await backUp({ changing: MIB });
  const before = listFiles(repository);
  const kept = await backUp({ changing: 100_000 });
  const own = listFiles(repository).filter((path) => !before.includes(path));
  await backUp({ changing: 10 });
  await store.remove(first.id);
  return { kept, listOwn: (folder: string) => own.filter((path) => path.startsWith(repository + folder)) };
}

it.each(sweep(['away', 'wrong'], ['away']))(
  'deletes no pack while the trees of a kept archive are %s',
  async (trouble) => {
    const world = setUp();
    const { store, repository, check } = world;
    const { kept, listOwn } = await expireFirst(world);
    const packs = listFiles(join(repository, 'data'));
    const end = TROUBLES[trouble](listOwn('data')[1]!);
    await expect(store.collect()).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED', data: { archive: kept.id } });
    await world.backUp({ changing: 20 });
    end();
    expect(listFiles(repository)).toEqual(expect.arrayContaining(packs));
    expect(await readArchivedFile(store, kept, 'changing')).toHaveLength(100_000);
    await store.collect();
    expect(measureFolder(repository)).toBeLessThan(MIB / 2);
    check();
  },
);

it('prunes once a damaged archive is given up, also after its snapshot file has returned', async () => {
  const world = setUp();
  const { store, repository, check } = world;
  const { kept, listOwn } = await expireFirst(world);
  rmSync(listOwn('data')[1]!);
  const end = TROUBLES.away(listOwn('snapshots')[0]!);
  await expect(store.collect()).rejects.toMatchObject({ data: { archive: kept.id } });
  await store.remove(kept.id);
  await store.collect();
  expect(measureFolder(repository)).toBeLessThan(50_000);
  end();
  await store.remove((await world.backUp({ changing: 20 })).id);
  await store.collect();
  check();
});

it.each(sweep(['away', 'wrong'], ['wrong']))(
  'rebuilds a snapshot and an index that are %s, and prunes',
  async (trouble) => {
    const world = setUp();
    const { store, repository, check } = world;
    const { kept, listOwn } = await expireFirst(world);
    for (const folder of ['snapshots', 'index']) TROUBLES[trouble](listOwn(folder)[0]!);
    await store.collect();
    expect(measureFolder(repository)).toBeLessThan(MIB / 2);
    expect(await readArchivedFile(store, kept, 'changing')).toHaveLength(100_000);
    check();
  },
);

it('keeps a pack that reads wrong until its replacement reads right', async () => {
  const { store, repository, backUp, check } = setUp();
  const first = await backUp({ photo: 100_000 });
  const [pack = ''] = listFiles(repository);
  flipByte(pack);
  await store.verify(first.id);
  await backUp({});
  const end = TROUBLES.wrong(listFiles(repository).find((path) => path !== pack)!);
  await store.remove(first.id);
  await expect(store.collect()).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
  expect(listFiles(repository)).toContain(pack);
  end();
  await store.collect();
  expect(listFiles(repository)).not.toContain(pack);
  check();
});

it('prunes despite empty records and dead locks, but not while a lock may be alive', async () => {
  const { dir, store, files, repository, backUp } = setUp();
  const old = await backUp({ changing: MIB });
  await backUp({ changing: 10 });
  for (const kind of ['running', 'finished'])
    writeFileSync(join(dir, 'records/local', `${kind}.${'a'.repeat(32)}`), '');
  await files.write(`locks/${'b'.repeat(64)}`, randomBytes(100));
  const lock = (await RepositoryKey.open(files)).seal({ time: '2200-01-01T00:00:00Z', hostname: 'elsewhere', pid: 1 });
  await files.write(`locks/${sha256Hex(lock)}`, lock);
  await store.remove(old.id);
  await expect(store.collect()).rejects.toMatchObject({ code: 'REPOSITORY_LOCKED' });
  const later = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 31 * 60_000);
  await store.collect().finally(() => later.mockRestore());
  expect(measureFolder(repository)).toBeLessThan(MIB / 10);
});
