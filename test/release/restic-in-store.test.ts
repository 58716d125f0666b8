// Tests the restic repositories inside a store against crashes and damage, and on S3 and SFTP, with the real restic.
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { exportArchive, importArchive } from '../../src/adapters/archive/export-import.ts';
import { streamRegularFile, writeStreamAtomically } from '../../src/adapters/files/stream-file.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { ExternalRepository } from '../../src/adapters/restic/external-repository.ts';
import { openExternalRepositories } from '../../src/adapters/restic/in-store/external-folder.ts';
import { indexLeftoverPacks } from '../../src/adapters/restic/in-store/index-packs.ts';
import { openFolderFiles, readRange } from '../../src/adapters/restic/repository-files.ts';
import { RepositoryKey } from '../../src/adapters/restic/repository-key.ts';
import { openArchiveStore } from '../../src/bootstrap/archive-store.ts';
import { sha256Hex } from '../../src/core/archive/canonical-json.ts';
import { type ArchiveStoreConfig, parseStoreLocation } from '../../src/core/archive/store-config.ts';
import { copyArchive } from '../../src/operations/archive/copy-archive.ts';
import type { ArchiveStore } from '../../src/ports/archive-store.ts';
import { generateAgeKey } from '../adapters/archive/encryption/encryption-fixture.ts';
import { ACCESS_KEY, S3Double, SECRET_KEY } from '../adapters/archive/s3/s3-double.ts';
import { PASSWORD, SftpDouble, USER } from '../adapters/archive/sftp/sftp-double.ts';
import { openWatchedStore } from '../adapters/restic/crashing-store.ts';
import { makeWorld } from '../adapters/restic/real-restic.ts';
import {
  backUpFolder,
  flipByte,
  listFiles,
  measureFolder,
  putManifest,
  readArchivedFile,
  signal,
  takeSnapshot,
} from '../adapters/restic/store-fixture.ts';

const TIMEOUT = { timeout: 900_000 };
const MIB = 1024 * 1024;
const programs = { run, spawnStream };
const CRASHING_STORE = join(import.meta.dirname, '../adapters/restic/crashing-store.ts');

function setUp() {
  const dir = mkdtempSync(join(tmpdir(), 'wlt-in-store-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  mkdirSync(join(dir, 'data'));
  const addFile = (name: string, sizeBytes: number): Buffer => {
    const bytes = randomBytes(sizeBytes);
    writeFileSync(join(dir, 'data', name), bytes);
    return bytes;
  };
  const store = openWatchedStore(dir);
  onTestFinished(() => store.close());
  return { dir, store, addFile, repository: join(dir, 'store/restic-nodes/local') };
}

/** Returns false if the job ended before the change at which it was to be killed. */
async function runUntilKilled(dir: string, job: 'backup' | 'prune', change: number, prefix = ''): Promise<boolean> {
  const child = spawn(process.execPath, [CRASHING_STORE, dir, job, String(change), prefix], {
    stdio: ['ignore', 'ignore', 'inherit'],
    detached: true,
  });
  const [code, killedBy] = await once(child, 'exit');
  if (killedBy === null) expect(code).toBe(0);
  // The restic of the backup would otherwise keep retrying.
  else if (job === 'backup')
    try {
      process.kill(-child.pid!, 'SIGKILL');
    } catch (error) {
      expect(error).toMatchObject({ code: 'ESRCH' });
    }
  return killedBy === 'SIGKILL';
}

it.each(['backup', 'prune'] as const)('keeps every archive when a %s is killed at any step', TIMEOUT, async (job) => {
  const { dir, store, addFile, repository } = setUp();
  // Both files share a pack, which the prune must therefore rewrite.
  const kept = addFile('kept', MIB / 4);
  addFile('gone', MIB);
  const removed = await backUpFolder(store, dir);
  rmSync(join(dir, 'data/gone'));
  const older = await backUpFolder(store, dir);
  await store.remove(removed.id);
  addFile('new', MIB / 4);
  const copyState = (from: string, to: string): void => {
    for (const name of ['store', 'records']) {
      rmSync(join(to, name), { recursive: true, force: true });
      cpSync(join(from, name), join(to, name), { recursive: true });
    }
  };
  await store.close();
  copyState(dir, join(dir, 'saved'));
  let change = 1;
  for (; await runUntilKilled(dir, job, change); change++) {
    const after = openWatchedStore(dir);
    expect((await after.verify(older.id)).wrong, `change ${change}`).toEqual([]);
    const next = await backUpFolder(after, dir);
    await after.collect();
    expect((await readArchivedFile(after, older, 'kept')).equals(kept), `change ${change}`).toBe(true);
    expect(readdirSync(join(repository, 'snapshots')), `change ${change}`).toHaveLength((await after.list()).length);
    expect(measureFolder(repository), `change ${change}`).toBeLessThan(MIB);
    expect(readdirSync(join(repository, 'locks')), `change ${change}`).toEqual([]);
    expect((await after.verify(next.id)).wrong, `change ${change}`).toEqual([]);
    await after.close();
    copyState(join(dir, 'saved'), dir);
  }
  expect(change).toBeGreaterThan(6);
});

it('keeps the progress of an interrupted first backup through a prune', TIMEOUT, async () => {
  const { dir, store, addFile, repository } = setUp();
  const other = await backUpFolder(store, dir, 'other');
  await backUpFolder(store, dir, 'other');
  addFile('photos', 40 * MIB);
  // Two of the packs are small, and either may overtake a full one.
  expect(await runUntilKilled(dir, 'backup', 3, 'data/')).toBe(true);
  const keptBytes = measureFolder(repository);
  expect(keptBytes).toBeGreaterThan(8 * MIB);
  await store.remove(other.id);
  await store.collect();
  expect(measureFolder(repository)).toBeGreaterThan(keptBytes - MIB);
  const { id } = await backUpFolder(store, dir);
  expect(measureFolder(join(repository, 'data'))).toBeLessThan(41 * MIB);
  await store.collect();
  expect((await store.verify(id)).wrong).toEqual([]);
});

it('keeps the snapshot of a manifest that was lost instead of removed', TIMEOUT, async () => {
  const { dir, store } = setUp();
  const { id, payload } = await backUpFolder(store, dir);
  rmSync(join(dir, 'store/manifests', `${id}.json`));
  await store.collect();
  expect(await store.trees!.locate(payload.restic!)).not.toBeNull();
});

it('repairs the repository before the next backup, which then inherits no damage', TIMEOUT, async () => {
  const { dir, store, addFile, repository } = setUp();
  addFile('photo', MIB);
  const first = await backUpFolder(store, dir);
  flipByte(listFiles(repository)[0]!);
  expect((await store.verify(first.id)).wrong).toMatchObject([{ what: 'damaged' }]);
  const second = await backUpFolder(store, dir);
  expect((await store.verify(second.id)).wrong).toEqual([]);
  expect((await store.verify(first.id)).wrong).toEqual([]);
});

it.each([
  { holds: "the operator's own snapshot", isRepaired: false },
  { holds: 'only our snapshots', isRepaired: true },
])('repairs a folder of `archives.restic` that holds $holds: $isRepaired', TIMEOUT, async ({ isRepaired }) => {
  const { dir, addFile } = setUp();
  const world = makeWorld();
  onTestFinished(() => world.dispose());
  const { repository: path, passwordFile } = world;
  const shared = { programs, cacheDirectory: null, directory: join(dir, 'external') };
  const repository = new ExternalRepository({ ...shared, repository: path, passwordFile, redactor: { add() {} } });
  const external = openExternalRepositories(
    { path, passwordFile, repository },
    { ...shared, freeBytes: async () => null },
  );
  if (!isRepaired) world.restic('backup', passwordFile);
  addFile('photo', MIB);
  const writer = await external.open('sso', signal);
  const payload = await takeSnapshot(writer, dir);
  await writer.close();
  const [pack = ''] = listFiles(path);
  flipByte(pack);
  await expect(external.verify(payload, 'full')).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
  await (await external.open('sso', signal)).close();
  expect(existsSync(pack)).toBe(true);
  expect(await external.getRepository('local').health.isDamaged()).toBe(!isRepaired);
});

it('keeps what is left of a damaged archive if the imported file is damaged too', TIMEOUT, async () => {
  const { dir, store, addFile, repository } = setUp();
  addFile('photo', MIB);
  const { id, payload } = await backUpFolder(store, dir);
  const file = join(dir, 'export.bak');
  await writeStreamAtomically(file, exportArchive(store, id), signal);
  flipByte(file);
  flipByte(listFiles(repository)[0]!);
  const importing = importArchive(store, streamRegularFile(file), {
    readRange: (...range) => readRange(file, ...range),
  });
  await expect(importing).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
  expect(await store.trees!.locate(payload.restic!)).not.toBeNull();
});

it('does not index the packs that another prune is about to delete', TIMEOUT, async () => {
  const { dir, store, repository } = setUp();
  await backUpFolder(store, dir);
  rmSync(join(repository, 'index'), { recursive: true });
  const files = openFolderFiles(repository);
  const lock = (await RepositoryKey.open(files)).seal({ time: new Date().toISOString(), exclusive: true });
  await files.write(`locks/${sha256Hex(lock)}`, lock);
  const packs = (await files.list('data/')).map(({ name }) => name);
  const indexing = indexLeftoverPacks({ programs, cacheDirectory: null, files }, packs, signal);
  await expect(indexing).rejects.toMatchObject({ code: 'REPOSITORY_LOCKED' });
  expect(await files.list('index/')).toEqual([]);
});

it('frees a disk that a first backup has filled', TIMEOUT, async () => {
  const { dir, addFile, repository } = setUp();
  const directory = join(dir, 'store');
  mkdirSync(directory);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=24m', 'tmpfs', directory]);
  onTestFinished(() => void execFileSync('umount', ['--lazy', directory]));
  // The state is on the same disk, as it is by default.
  const { store } = openArchiveStore({ kind: 'dir', directory }, { stateDir: join(directory, 'state') } as never);
  onTestFinished(() => store.close());
  const older = await backUpFolder(store, dir, 'other');
  addFile('photos', 60 * MIB);
  await expect(backUpFolder(store, dir)).rejects.toThrow();
  await store.collect();
  expect(measureFolder(repository)).toBeLessThan(MIB);
  expect((await store.verify(older.id)).wrong).toEqual([]);
});

it('checks a large snapshot by its packs, and not at all before a restore', TIMEOUT, async () => {
  const { dir, store, addFile, repository } = setUp();
  addFile('photo', MIB);
  const { payload } = await backUpFolder(store, dir);
  const id = await putManifest(store, [{ ...payload, entries: { ...payload.entries, count: 100_000 } }]);
  expect((await store.verify(id)).wrong).toEqual([]);
  vi.stubEnv('PATH', dir);
  const withoutRestic = store.verify(id, signal, 'quick').finally(() => vi.unstubAllEnvs());
  await expect(withoutRestic).rejects.toMatchObject({ code: 'RESTIC_UNFIT' });
  flipByte(listFiles(repository)[0]!);
  expect(await store.verify(id, signal, 'quick')).toMatchObject({ sampled: true, wrong: [] });
  expect((await store.verify(id)).wrong).toMatchObject([{ what: 'damaged' }]);
});

it("keeps each node's backups in a repository of its own, and restic's prune away from a backup", TIMEOUT, async () => {
  const { dir, store, addFile, repository } = setUp();
  addFile('photo', MIB);
  await backUpFolder(store, dir, 'shop@edge');
  const writer = await store.repositories!.open('sso', signal);
  onTestFinished(() => writer.close());
  expect(measureFolder(join(repository, '../edge'))).toBeGreaterThan(MIB);
  expect(measureFolder(repository)).toBeLessThan(MIB);
  const args = ['-r', repository, '--insecure-no-password', '--no-cache', 'prune'];
  expect(() => execFileSync('restic', args, { stdio: 'pipe' })).toThrow(/already locked/);
});

async function setUpServers() {
  const { dir, addFile } = setUp();
  const [s3, sftp] = [await S3Double.start(), await SftpDouble.start()];
  onTestFinished(() => s3.stop());
  onTestFinished(() => sftp.stop());
  const { identity } = await generateAgeKey();
  const open = (config: ArchiveStoreConfig, state: string): ArchiveStore => {
    const { store } = openArchiveStore(parseStoreLocation(config, 'store') as Parameters<typeof openArchiveStore>[0], {
      stateDir: join(dir, state),
      secret: async (value) => value,
      env: {},
      identity: { source: 'age.key', readConfigured: async () => identity, readOrCreate: async () => identity },
      recipients: [],
      redactor: { add() {} },
    });
    onTestFinished(() => store.close());
    return store;
  };
  return { dir, addFile, s3, sftp, open };
}

it('goes on with the plaintext repository of a bucket without `encrypt`', TIMEOUT, async () => {
  const { dir, addFile, s3, open } = await setUpServers();
  const { endpoint: url, bucket, region } = s3;
  const config = { kind: 's3', url, bucket, region, accessKey: ACCESS_KEY, secretKey: SECRET_KEY } as const;
  const listKeys = (part: string): string[] => [...s3.objects.keys()].filter((key) => key.includes(part));
  const photo = addFile('photo', MIB);
  const first = await backUpFolder(open({ ...config, encrypt: false }, 'a'), dir);
  const store = open(config, 'a');
  addFile('other', MIB);
  const second = await backUpFolder(store, dir);
  await store.remove(first.id);
  await store.collect();
  expect(listKeys('age-v1/')).toEqual([]);
  expect(listKeys('/snapshots/')).toHaveLength(1);
  const recovered = open(config, 'b');
  expect((await recovered.verify(second.id)).wrong).toEqual([]);
  expect((await readArchivedFile(recovered, second, 'photo')).equals(photo)).toBe(true);
});

it('backs up to an encrypted bucket, replicates to SFTP, and restores from that on a new host', TIMEOUT, async () => {
  const { dir, addFile, s3, sftp, open } = await setUpServers();
  const { endpoint: url, bucket, region } = s3;
  const main = open({ kind: 's3', url, bucket, region, accessKey: ACCESS_KEY, secretKey: SECRET_KEY }, 'a');
  const server = {
    kind: 'sftp',
    url: `sftp://${USER}@127.0.0.1:${sftp.port}/archives`,
    password: PASSWORD,
    hostKey: sftp.fingerprint,
  } as const;
  const photo = addFile('photo', MIB);
  const archive = await backUpFolder(main, dir);
  expect([...s3.objects.keys()].filter((key) => key.includes('restic-nodes/') && !key.endsWith('.age'))).toEqual([]);
  expect(await main.trees!.locate(archive.payload.restic!)).toMatchObject({ repository: null });
  await copyArchive(archive.id, { from: main, to: open(server, 'a'), check: () => '', sleep: async () => {}, signal });
  await main.remove(archive.id);
  await main.collect();
  expect([...s3.objects.keys()].filter((key) => key.includes('restic-nodes/local/data/'))).toEqual([]);
  const recovered = open(server, 'b');
  expect((await readArchivedFile(recovered, archive, 'photo')).equals(photo)).toBe(true);
  const next = await backUpFolder(recovered, dir);
  expect((await recovered.verify(next.id)).wrong).toEqual([]);
});
