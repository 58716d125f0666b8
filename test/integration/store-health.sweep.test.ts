// Loses and damages each kind of file in a folder store and in its encrypted replica, and lets the check repair it.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { RepositoryHealth } from '../../src/adapters/restic/health/repository-health.ts';
import { checkArchiveStores } from '../../src/app/backups/check.ts';
import { openArchiveBackend } from '../../src/bootstrap/archives.ts';
import { parseStoreLocation, type StoreLocation } from '../../src/core/archive/store-config.ts';
import { Fault } from '../../src/core/fault.ts';
import { ArchiveCatalog } from '../../src/operations/archive/catalog.ts';
import { checkStores } from '../../src/operations/archive/health/check-stores.ts';
import { listCheckedStores } from '../../src/operations/archive/health/checked-stores.ts';
import { reviewAfterBackup } from '../../src/operations/archive/health/review-store.ts';
import { replicateAndRecord } from '../../src/operations/archive/replicate.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import type { ArchiveStore } from '../../src/ports/archive-store.ts';
import { generateAgeKey } from '../adapters/archive/encryption/encryption-fixture.ts';
import { PASSWORD, SftpDouble, USER } from '../adapters/archive/sftp/sftp-double.ts';
import { backUpFolder, flipByte, listFiles, signal, type TreeArchive } from '../adapters/restic/store-fixture.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { sweep } from '../sweep.ts';

const TIMEOUT = { timeout: 180_000 };
const PHOTO = randomBytes(300_000);
const STORES = ['main', 'offsite'] as const;
type StoreName = (typeof STORES)[number];

let sim: SimEnvironment;
let sftp: SftpDouble;
let deps: Dependencies;
let seenEvents = 0;
/** The first archive lacks the photo, which all later ones share. */
const archives: TreeArchive[] = [];

const locate = (store: StoreName, path: string): string =>
  store === 'main' ? join(sim.dir, 'main', path) : sftp.pathOf(join('archives/age-v1', path));
const listStored = (store: StoreName, folder: string): string[] => listFiles(locate(store, folder));
const REPOSITORY = 'restic-nodes/local';
/** A damaged pack stays in the store until a prune, but no archive uses it any more. */
const harmed = new Set<string>();
function takePack(store: StoreName, rank: number): string {
  const path = listStored(store, `${REPOSITORY}/data`).filter((pack) => !harmed.has(pack))[rank]!;
  harmed.add(path);
  return path;
}
const FILES: Record<string, (store: StoreName) => string | undefined> = {
  'data pack': (store) => takePack(store, 0),
  'tree pack': (store) => takePack(store, 1),
  index: (store) => listStored(store, `${REPOSITORY}/index`)[0],
  // This takes the oldest, because an archive that is sent again can leave a second file beside a rebuilt one. Neither of
  // those two would be missed.
  snapshot: (store) =>
    listStored(store, `${REPOSITORY}/snapshots`).sort((a, b) => fs.statSync(a).mtimeMs - fs.statSync(b).mtimeMs)[0],
  key: (store) => listStored(store, `${REPOSITORY}/keys`)[0],
  config: (store) => listStored(store, REPOSITORY).find((path) => /\/config(\.age)?$/.test(path)),
  manifest: (store) => listStored(store, 'manifests').find((path) => path.includes('.json')),
  signature: (store) => listStored(store, 'manifests').find((path) => path.includes('.sig')),
  blob: (store) => listStored(store, 'blobs')[0],
};
const HARMS: Record<string, (path: string) => void> = {
  lost: (path) => fs.rmSync(path),
  cut(path) {
    fs.chmodSync(path, 0o600);
    fs.truncateSync(path, fs.statSync(path).size >> 1);
  },
  flipped: (path) => flipByte(path),
};

beforeAll(async () => {
  sim = new SimEnvironment();
  sftp = await SftpDouble.start();
  const { identity } = await generateAgeKey();
  const url = `sftp://${USER}@127.0.0.1:${sftp.port}/archives`;
  const config = { kind: 'sftp', url, password: PASSWORD, hostKey: sftp.fingerprint, encrypt: true } as const;
  const options = {
    place: { kind: 'dir', directory: locate('main', '') } as const,
    replicas: [{ name: 'offsite', place: parseStoreLocation(config, 'replica') as StoreLocation }],
  };
  const tools = {
    secret: async (value: string) => value,
    env: {},
    identity: { source: 'age.key', readConfigured: async () => identity, readOrCreate: async () => identity },
    redactor: { add() {} },
  };
  deps = { ...sim.deps, archives: openArchiveBackend(sim.deps.settings.stateDir, options, tools, sim.deps.state) };
  fs.mkdirSync(join(sim.dir, 'data'));
  await backUp('notes', 'monday');
  await backUp('photo', PHOTO);
  await backUp('notes', 'tuesday');
  await replicate();
}, TIMEOUT.timeout);

afterAll(async () => {
  await deps.archives!.store.close();
  await sftp.stop();
  sim.dispose();
});

async function backUp(name: string, content: string | Buffer): Promise<void> {
  const { store, sign } = deps.archives!;
  fs.writeFileSync(join(sim.dir, 'data', name), content);
  const signing: ArchiveStore = { ...store, putManifest: (bytes) => store.putManifest(bytes, sign(bytes)) };
  archives.push(await backUpFolder(signing, sim.dir));
  await reviewAfterBackup(deps, 'sso', signal);
}

async function replicate(): Promise<void> {
  expect((await replicateAndRecord(deps, deps.archives!.replicas![0]!, { signal })).fault).toBeNull();
}

/** A prune runs only if there is something to free. */
async function pruneMain(): Promise<void> {
  await backUp('notes', randomBytes(8));
  await deps.archives!.own!.remove(archives.pop()!.id);
  await deps.archives!.own!.collect();
}

const check = () => checkArchiveStores({ deps } as never, { showsLast: false }, { signal, note() {} } as never);

/** Returns the levels of the events about damage since the last call. */
function takeAlerts(): string[] {
  const events = deps.store.events({ afterSeq: seenEvents, limit: 100 });
  seenEvents = events.at(-1)?.seq ?? seenEvents;
  return events.filter(({ reason }) => reason === 'StoreDamaged').map(({ level }) => level);
}

async function expectWhole(store: StoreName): Promise<void> {
  const marks = archives.map(() => ({ damagedAtMs: null, replicas: ['offsite'] }));
  expect(await new ArchiveCatalog(deps).list()).toMatchObject(marks);
  const catalog = new ArchiveCatalog(deps, store === 'main' ? undefined : store);
  for (const { id } of archives) {
    await catalog.show(id);
    // Reading the newest archive of the main store is enough, because restic checks its whole repository below.
    if (store === 'main' && id !== archives.at(-1)!.id) continue;
    const opened = store === 'main' ? deps.archives!.own! : catalog.storeToRead;
    expect((await opened.verify(id, signal, 'full')).wrong).toEqual([]);
  }
  const args = ['-r', locate('main', REPOSITORY), '--insecure-no-password', '--no-cache', '--no-lock'];
  if (store === 'main') execFileSync('restic', [...args, 'check', '--read-data'], { stdio: 'pipe' });
}

it('finds nothing in intact stores, and gives an older repository its spare key and config', {
  tags: 'release-too',
  ...TIMEOUT,
}, async () => {
  fs.rmSync(locate('main', `${REPOSITORY}/spare`), { recursive: true });
  for (const result of await check())
    expect(result).toMatchObject({ damaged: [], failure: null, readBytes: result.storedBytes });
  expect(takeAlerts()).toEqual([]);
  expect(listStored('main', `${REPOSITORY}/spare`)).toHaveLength(2);
});

it.each(Object.keys(HARMS))(
  'replaces a %s key file of the encrypted store',
  { tags: 'release-too', ...TIMEOUT },
  async (harm) => {
    const [path = ''] = listStored('offsite', 'keys');
    const intact = fs.readFileSync(path);
    HARMS[harm]!(path);
    await check();
    expect(listStored('offsite', 'keys')).toHaveLength(2);
    if (harm !== 'lost') expect(fs.readFileSync(path)).toEqual(intact);
    expect(takeAlerts()).toEqual(['warning']);
  },
);

it('marks exactly the archives that need lost data, and repairs them from the live files', {
  tags: 'release-too',
  ...TIMEOUT,
}, async () => {
  for (const store of STORES) fs.rmSync(FILES['data pack']!(store)!);
  const withPhoto = [archives[2]!.id, archives[1]!.id];
  expect(await check()).toMatchObject([{ damaged: withPhoto }, { damaged: expect.arrayContaining(withPhoto) }]);
  expect((await new ArchiveCatalog(deps).list())[0]!.replicas).toEqual([]);
  await check();
  expect(takeAlerts()).toEqual(['error', 'error']);
  await backUp('notes', 'wednesday');
  await replicate();
  for (const store of STORES) await expectWhole(store);
});

it('refuses a backup that needs a damaged pack which it could not replace', {
  tags: 'release-too',
  ...TIMEOUT,
}, async () => {
  const { store, sign, health } = deps.archives!;
  flipByte(FILES['data pack']!('main')!);
  await health!.readSample(null, signal);
  const { bytes } = await store.manifest(archives[1]!.id);
  await expect(store.putManifest(bytes, sign(bytes))).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
  await replicate();
  expect(takeAlerts()).toEqual(['warning']);
});

it('keeps failing after a read error, until a sample has read the file', {
  tags: 'release-too',
  ...TIMEOUT,
}, async () => {
  const stores = listCheckedStores(deps).slice(0, 1);
  const checkMain = async (sample: 'always' | 'never') => {
    await checkStores(deps, stores, { signal, sample, onDamage() {} });
    return deps.state.archive.storeChecks.get('main')!.failure;
  };
  vi.spyOn(RepositoryHealth.prototype, 'checkFile').mockRejectedValueOnce(new Fault('ARCHIVE_FAILED', 'EIO'));
  expect(await checkMain('always')).toMatchObject({ code: 'ARCHIVE_FAILED' });
  expect(await checkMain('never')).toMatchObject({ code: 'ARCHIVE_FAILED' });
  expect(await checkMain('always')).toBeNull();
});

const MISHAPS = Object.keys(HARMS).flatMap((harm) => STORES.map((store) => ({ harm, store })));
/** Each round harms every kind of file once, and all rounds together make every combination. */
const CASES = [2, 3, 5, 1, 0, 4].flatMap((round) =>
  Object.keys(FILES).map((file, turn) => ({ file, ...MISHAPS[(turn * 5 + round) % MISHAPS.length]! })),
);

it.each(sweep(CASES, (_, index) => index < Object.keys(FILES).length))(
  'repairs a $harm $file in the store $store',
  { tags: 'release-too', ...TIMEOUT },
  async ({ file, harm, store }) => {
    HARMS[harm]!(FILES[file]!(store)!);
    for (const result of await check()) expect(result).toMatchObject({ damaged: [], failure: null });
    await replicate();
    // Earlier cases have left damaged packs. A damaged index file may be all that lists them, so it stays until a prune.
    if (file === 'index' && harm !== 'lost' && store === 'main') await pruneMain();
    await expectWhole(store);
    // These two losses look like the work of a prune on another host.
    const isSilent = harm === 'lost' && (file === 'index' || (file === 'manifest' && store === 'offsite'));
    expect(takeAlerts()).toEqual(isSilent ? [] : ['warning']);
  },
);

it('sends the data again when a replica has lost both the manifest and a pack of an archive', TIMEOUT, async () => {
  const older = listStored('offsite', 'manifests');
  await backUp('video', randomBytes(2 * PHOTO.length));
  await replicate();
  for (const path of listStored('offsite', 'manifests')) if (!older.includes(path)) fs.rmSync(path);
  fs.rmSync(FILES['data pack']!('offsite')!);
  await check();
  await replicate();
  const { store } = deps.archives!.replicas![0]!;
  expect((await store.verify(archives.at(-1)!.id, signal, 'full')).wrong).toEqual([]);
});

it('prunes nothing while a manifest is away, until that archive is given up', TIMEOUT, async () => {
  const { own, losses } = deps.archives!;
  const { id, payload } = archives.at(-1)!;
  for (const path of [`manifests/${id}.json`, `${REPOSITORY}/snapshots/${payload.restic!.snapshot}`])
    fs.rmSync(locate('main', path));
  const packs = listStored('main', `${REPOSITORY}/data`);
  await own!.remove(archives[0]!.id);
  await expect(own!.collect()).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED', data: { archive: id } });
  expect(listStored('main', `${REPOSITORY}/data`)).toEqual(packs);
  await losses!.giveUpMissing();
  await own!.collect();
  expect(fs.existsSync(packs[0]!)).toBe(false);
});

it('starts no second repository in place of a missing one, until that is given up', TIMEOUT, async () => {
  fs.rmSync(locate('main', REPOSITORY), { recursive: true });
  await expect(backUp('notes', 'friday')).rejects.toMatchObject({ code: 'ARCHIVE_STORE_GONE' });
  await check();
  expect(fs.existsSync(locate('main', REPOSITORY))).toBe(false);
  expect(await deps.archives!.losses!.giveUpMissing()).toContain(archives[1]!.id);
  for (const result of await check()) expect(result).toMatchObject({ damaged: [], failure: null });
  expect((await deps.archives!.own!.verify(archives[1]!.id, signal, 'full')).wrong).toEqual([]);
});
