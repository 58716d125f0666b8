// Tests what the controller remembers of its stores: that they held archives, and what is damaged in them.
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { assertRepositoryIsNew } from '../../../src/adapters/archive/store-losses.ts';
import { classifyReadError } from '../../../src/adapters/archive/store-rules.ts';
import { withRepository } from '../../../src/adapters/archive/with-repository.ts';
import { openFolderFiles } from '../../../src/adapters/restic/repository-files.ts';
import { listTimelines } from '../../../src/app/backups/timeline.ts';
import { findLatestArchive } from '../../../src/app/clone/known-archives.ts';
import { openArchiveBackend } from '../../../src/bootstrap/archives.ts';
import { Replication } from '../../../src/controller/schedules/replication.ts';
import { encodeGroup, encodeManifest } from '../../../src/core/archive/manifest.ts';
import { formatRemoteLocation, parseStoreLocation } from '../../../src/core/archive/store-config.ts';
import { Fault } from '../../../src/core/fault.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { confirmResticPayloads } from '../../../src/operations/backup/confirm-restic.ts';
import { collectStatus } from '../../../src/operations/published/collect-status.ts';
import type { SnapshotReader } from '../../../src/ports/blob-repository.ts';
import { openStoreMemory } from '../../../src/state/store-memory.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { payloadOf, sampleGroup } from '../../core/archive/sample.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();
let sim: SimEnvironment;
let disk: SimArchives;

const pathOf = (name: string) => join(sim.dir, name);

/** Opens the stores as a new process would. */
function open(main = 'main', replica = 'offsite') {
  const folder = (name: string) => ({ kind: 'dir', directory: pathOf(name) }) as const;
  const options = { place: folder(main), replicas: [{ name: 'offsite', place: folder(replica) }] };
  disk.open({ archives: openArchiveBackend(sim.deps.settings.stateDir, options, {} as never, sim.deps.state) });
}

beforeEach(async () => {
  sim = new SimEnvironment();
  disk = new SimArchives(sim);
  open();
  disk.volumes.set('shop_data', { rows: 'one' });
  sim.source.push({
    'shop/compose.yaml':
      'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
  });
  await sim.apply();
});
afterEach(async () => {
  await sim.deps.archives!.store.close();
  sim.dispose();
});

const run = (...args: string[]) => windlass(sim, args);
const readJson = async (...args: string[]) => JSON.parse((await run(...args, '-o', 'json')).out);
const findCheck = async (name: string) =>
  (await readJson('doctor')).find(({ check }: { check: string }) => check === name);
const replicateDue = () =>
  sim.run(new Replication({ deps: sim.deps, emit() {}, log() {}, reportFailure() {}, signal }).runDue());
const GONE = { code: 1, err: expect.stringContaining('ARCHIVE_STORE_GONE') };

async function backUp(): Promise<string> {
  await sim.clock.advance(60_000);
  return (await readJson('backup', 'shop')).archive;
}

async function unmount(name: string) {
  await sim.deps.archives!.store.close();
  renameSync(pathOf(name), pathOf(`${name}-disk`));
  mkdirSync(pathOf(name));
  open();
}

async function damage(store: string, id: string) {
  const { digest } = (await readArchive(sim.deps.archives!, id)).manifest.payloads[0]!.blob;
  const path = join(pathOf(store), 'blobs/sha256', digest.slice(0, 2), digest);
  chmodSync(path, 0o600);
  writeFileSync(path, readFileSync(path).reverse());
}

describe('an archive that only a replica has', () => {
  it('is listed with its store, without a call to the replica, until it is removed there', async () => {
    const [older, newer] = [await backUp(), await backUp()];
    await run('backups', 'replicate');
    await run('backups', 'remove', older, '--yes');
    const { store } = sim.deps.archives!.replicas![0]!;
    const calls = (['manifest', 'list', 'readBlob', 'hasBlob'] as const).map((name) => vi.spyOn(store, name));
    const expected = [{ id: newer }, { id: older, store: 'offsite', replicas: ['offsite'] }];
    expect(await readJson('backups', 'list')).toMatchObject([{ id: newer }]);
    const { out, err } = await run('backups', 'list');
    expect(out).not.toContain(older.slice(0, 12));
    expect(err).toContain(`offsite: ${older.slice(0, 12)}`);
    const listed = await readJson('backups', 'list', 'shop', '--all-stores');
    expect(listed).toMatchObject(expected);
    expect(listed[0]).not.toHaveProperty('store');
    expect((await run('backups', 'list', '--all-stores')).out).toMatch(
      new RegExp(`^${older.slice(0, 12)} .* only offsite +\\w{7} +manual$`, 'm'),
    );
    expect((await listTimelines(sim.ctx, {})).stacks).toMatchObject([{ archives: expected }]);
    const published = await collectStatus(sim.ctx, sim.deps.store.applied('shop')!.revision, signal);
    expect(published).toMatchObject({ archives: expected, replicaOnly: [older] });
    for (const call of calls) expect(call).not.toHaveBeenCalled();

    expect((await run('backups', 'remove', older, '--yes')).err).toContain('--store offsite');
    await run('backups', 'remove', older, '--store', 'offsite', '--yes');
    expect(await readJson('backups', 'list', '--all-stores')).toMatchObject([{ id: newer }]);
  });

  it('stays out of the list if an earlier version has removed it', async () => {
    const [older, newer] = [await backUp(), await backUp()];
    await run('backups', 'replicate');
    await run('backups', 'remove', older, '--yes');
    sim.deps.state.archive.removedAtMs.delete(older);
    sim.deps.state.archive.removalsAdopted.delete('offsite');
    await run('backups', 'replicate');
    expect(await readJson('backups', 'list')).toMatchObject([{ id: newer }]);
  });

  it('is the `latest` of a request only if the main store has no backup', async () => {
    const [older, newer] = [await backUp(), await backUp()];
    await run('backups', 'replicate');
    const findLatest = async () => {
      const inventory = {
        origin: '',
        stacks: [],
        archives: await readJson('backups', 'list', '--all-stores'),
        isComplete: true,
      };
      return findLatestArchive(inventory, { stacks: ['shop'], acceptsGroup: false }).id;
    };
    await run('backups', 'remove', newer, '--yes');
    expect(await findLatest()).toBe(older);
    await run('backups', 'remove', older, '--yes');
    expect(await findLatest()).toBe(newer);
  });

  it('is found by a replication, and does not make the replica look behind', async () => {
    await backUp();
    await run('backups', 'replicate');
    await sim.deps.archives!.store.close();
    open('new-host');
    const { replicaEntries } = sim.deps.state.archive;
    for (const id of replicaEntries.ids()) replicaEntries.delete(id);
    await run('backups', 'replicate');
    expect(await readJson('backups', 'list')).toMatchObject([{ store: 'offsite' }]);
    expect((await readJson('get', 'shop')).protection).toEqual({ state: 'ok', warnings: [] });
  });
});

describe('a store that held archives', () => {
  it.each(['this', 'an earlier'])('is not created again if %s version wrote it', async (version) => {
    const id = await backUp();
    const { storeArchives } = sim.deps.state.archive;
    if (version !== 'this') for (const key of storeArchives.ids()) storeArchives.delete(key);
    await unmount('main');
    sim.world.clearCalls();
    expect(await run('backup', 'shop')).toMatchObject(GONE);
    expect(sim.world.mutatingCalls()).toEqual([]);
    expect(await run('backups', 'list')).toMatchObject(GONE);
    expect(await readJson('backups', 'verify', id)).toMatchObject([{ fault: { code: 'ARCHIVE_STORE_GONE' } }]);
    expect(await findCheck('archives')).toMatchObject({ ok: false });
    expect(readdirSync(pathOf('main'))).toEqual([]);
    renameSync(pathOf('main-disk'), pathOf('main'));
    await backUp();
    expect(await readJson('backups', 'list')).toMatchObject([{ damagedAtMs: null }, { id, damagedAtMs: null }]);
  });

  it('is not confused with another one below its mount point', async () => {
    open('stray');
    await backUp();
    await sim.deps.archives!.store.close();
    open();
    await backUp();
    await unmount('main');
    renameSync(pathOf('stray'), pathOf('main'));
    expect(await run('backup', 'shop')).toMatchObject(GONE);
  });

  it('starts afresh once it is accepted, and its replica serves until then', async () => {
    const id = await backUp();
    await run('backups', 'replicate');
    expect(await readJson('backups', 'accept')).toEqual({ store: null, wasGone: false });
    await unmount('main');
    expect((await readJson('backups', 'show', id.slice(0, 12))).id).toBe(id);
    expect(await sim.deps.archives!.store.verify(id)).toMatchObject({ wrong: [] });
    expect(await run('backups', 'fetch', id, '--from', 'offsite')).toMatchObject(GONE);
    expect(await readJson('backups', 'accept')).toEqual({ store: null, wasGone: true });
    expect(sim.deps.state.stack.lastBackups.get('shop')).toBeNull();
    expect(await readJson('backups', 'list')).toMatchObject([{ id, store: 'offsite' }]);
    await backUp();
    expect(await findCheck('archives')).toMatchObject({ ok: true });
  });

  it('may be emptied with `backups remove`', async () => {
    await run('backups', 'remove', await backUp(), '--yes');
    expect(await readJson('backups', 'list')).toEqual([]);
    expect((await run('backup', 'shop')).code).toBe(0);
  });

  it('is refused as a replica too, which no backup asks', async () => {
    await backUp();
    await run('backups', 'replicate');
    await unmount('offsite');
    const { store } = sim.deps.archives!.replicas![0]!;
    const calls = (['manifest', 'list', 'readBlob', 'hasBlob'] as const).map((name) => vi.spyOn(store, name));
    await backUp();
    for (const call of calls) expect(call).not.toHaveBeenCalled();
    expect(await readJson('backups', 'replicate')).toMatchObject([{ fault: { code: 'ARCHIVE_STORE_GONE' } }]);
    expect(await findCheck('replica offsite')).toMatchObject({ ok: false });
    expect(existsSync(pathOf('offsite/manifests'))).toBe(false);
    await run('backups', 'accept', '--store', 'offsite');
    expect((await readJson('backups', 'replicate'))[0].archives).toHaveLength(2);
  });

  it.each([
    [{ kind: 's3', region: 'eu-west-1', bucket: 'b', prefix: '/p/' }, 's3://b/p'],
    [{ kind: 's3', url: 'https://s3.example/', bucket: 'b' }, 'https://s3.example/b/'],
    [{ kind: 'sftp', url: 'sftp://me@nas/~/p', hostKey: 'k', password: 'p' }, 'sftp://me@nas:22/~/p'],
  ] as const)('is recorded by its address: %j', (config, expected) => {
    expect(formatRemoteLocation(parseStoreLocation(config, 'archives') as never)).toBe(expected);
  });
});

describe('another place or disk', () => {
  function swapDisks() {
    mkdirSync(pathOf('shelf'), { recursive: true });
    renameSync(pathOf('offsite'), pathOf('hand'));
    renameSync(pathOf('shelf'), pathOf('offsite'));
    renameSync(pathOf('hand'), pathOf('shelf'));
  }
  const hasCopy = (id: string, folder = 'offsite') => existsSync(pathOf(`${folder}/manifests/${id}.json`));

  it('takes its turn as a replica after one `accept`, although the disks share no archive', async () => {
    let last = await backUp();
    await replicateDue();
    for (const turn of [1, 2, 3]) {
      for (const store of ['main', 'offsite']) expect(readdirSync(pathOf(`${store}/incoming`))).toEqual([]);
      swapDisks();
      if (turn === 1) await run('backups', 'accept', '--store', 'offsite');
      await run('backups', 'remove', last, '--yes');
      last = await backUp();
      await replicateDue();
      expect(hasCopy(last)).toBe(true);
    }
    swapDisks();
    await replicateDue();
    expect(hasCopy(last)).toBe(true);
    await unmount('offsite');
    expect(await readJson('backups', 'replicate')).toMatchObject([{ fault: { code: 'ARCHIVE_STORE_GONE' } }]);
  });

  it('has its own damage', async () => {
    const id = await backUp();
    await replicateDue();
    await damage('offsite', id);
    await run('backups', 'verify', id, '--store', 'offsite');
    swapDisks();
    await run('backups', 'accept', '--store', 'offsite');
    await replicateDue();
    expect(await findCheck('replica offsite')).toMatchObject({ ok: true });
    swapDisks();
    expect(await readJson('backups', 'list', '--store', 'offsite')).toMatchObject([
      { damagedAtMs: expect.any(Number) },
    ]);
  });

  it('does not inherit the copies of a replica with the same name', async () => {
    const id = await backUp();
    await replicateDue();
    open('main', 'moved');
    expect(await readJson('backups', 'list')).toMatchObject([{ replicas: [] }]);
    await replicateDue();
    expect(hasCopy(id, 'moved')).toBe(true);
  });

  it('does not miss an archive that was removed while the store was elsewhere', async () => {
    const id = await backUp();
    await backUp();
    renameSync(pathOf('main'), pathOf('moved'));
    open('moved');
    await run('backups', 'remove', id, '--yes');
    renameSync(pathOf('moved'), pathOf('main'));
    open();
    expect((await run('backups', 'check')).code).toBe(0);
  });

  it('does not wait for the archive of another controller that an earlier version saw in a replica', async () => {
    const archive = await backUp();
    await replicateDue();
    const { store } = sim.deps.archives!.replicas![0]!;
    const { bytes } = encodeGroup(sampleGroup([{ stack: 'shop', archive }]));
    mkdirSync(pathOf('other'));
    await store.putManifest(bytes, openArchiveBackend(pathOf('other'), {}, {} as never, sim.deps.state).sign(bytes));
    const { archiveNeeds } = sim.deps.state.archive;
    for (const key of archiveNeeds.ids()) archiveNeeds.delete(key);
    await store.list();
    expect([...openStoreMemory(sim.deps.state, 'offsite', pathOf('offsite')).listExpected()]).toEqual([archive]);
  });

  it('gets no restic repository while it has the blobs of known archives, but no manifest yet', async () => {
    const archive = await backUp();
    const assertIsNew = () => {
      const memory = openStoreMemory(sim.deps.state, undefined, pathOf('moved'));
      const blobs = openFolderFiles(pathOf('moved/blobs/sha256/'));
      return assertRepositoryIsNew({ store: sim.deps.archives!.own, memory, blobs } as never, 'repository');
    };
    open('moved');
    await assertIsNew();
    cpSync(pathOf('main/blobs'), pathOf('moved/blobs'), { recursive: true });
    await expect(assertIsNew()).rejects.toMatchObject({ code: 'ARCHIVE_STORE_GONE', data: { archive } });
    await run('backups', 'accept');
    await assertIsNew();
  });

  it('has no last backup as the main store, and keeps the blobs that arrive before their manifests', async () => {
    const id = await backUp();
    cpSync(pathOf('main/blobs'), pathOf('moved/blobs'), { recursive: true });
    open('moved');
    await run('backups', 'prune', '--yes');
    expect(sim.deps.state.stack.lastBackups.get('shop')).toBeNull();
    cpSync(pathOf('main/manifests'), pathOf('moved/manifests'), { recursive: true });
    expect((await run('backups', 'verify', id)).code).toBe(0);
  });
});

describe.each([
  ['main', []],
  ['offsite', ['--store', 'offsite']],
])('a manifest of the store %s', (name, flags) => {
  const getStore = () => (name === 'main' ? sim.deps.archives!.own! : sim.deps.archives!.replicas![0]!.store);
  let id: string;
  beforeEach(async () => {
    id = await backUp();
    disk.volumes.set('shop_data', { rows: 'two' });
    await backUp();
    if (name === 'offsite') await replicateDue();
  });

  /** Returns a function that ends the trouble. */
  function disturb(archive: string, content?: string): () => void {
    const path = pathOf(`${name}/manifests/${archive}.json`);
    renameSync(path, pathOf('away'));
    if (content) writeFileSync(path, content);
    return () => renameSync(pathOf('away'), path);
  }

  it.each([
    ['is away', undefined],
    ['reads wrong', '{}'],
  ])('keeps its blobs and its signature while it %s', async (_, content) => {
    const end = disturb(id, content);
    for (const command of [['prune', '--yes', ...flags], ['check'], ['prune', '--yes', ...flags]])
      await run('backups', ...command);
    end();
    expect(await getStore().verify(id)).toMatchObject({ wrong: [] });
  });

  it('that an earlier version stored stops the collection while it is away, until it is given up', async () => {
    const { archiveNeeds } = sim.deps.state.archive;
    for (const key of archiveNeeds.ids()) archiveNeeds.delete(key);
    disturb(id);
    expect(await getStore().collect()).toMatchObject({ blobs: 0, deferred: expect.stringContaining(id.slice(0, 12)) });
    expect(await readJson('backups', 'accept', ...flags)).toMatchObject({ wasGone: true, givenUp: [id] });
    expect(await getStore().collect()).toMatchObject({ blobs: 1 });
  });

  it('keeps the members of its group while it is away', async () => {
    const { bytes } = encodeGroup(sampleGroup([{ stack: 'shop', archive: id }]));
    disturb(await getStore().putManifest(bytes, sim.deps.archives!.sign(bytes)));
    await expect(getStore().remove(id)).rejects.toMatchObject({ code: 'ARCHIVE_IN_USE' });
    await run('backups', 'accept', ...flags);
    expect(await getStore().remove(id)).toBe(true);
  });
});

it('holds nothing open after a prune has found an imported restic payload among its blobs', async () => {
  const { own, sign } = sim.deps.archives!;
  const { manifest } = await readArchive(sim.deps.archives!, await backUp());
  const restic = { repository: 'a'.repeat(64), snapshot: 'b'.repeat(64), tree: 'c'.repeat(64) };
  const { bytes } = encodeManifest({ ...manifest, payloads: [{ ...manifest.payloads[0]!, format: 'tar', restic }] });
  await own!.putManifest(bytes, sign(bytes));
  const answers: boolean[] = [];
  const collect: SnapshotReader['collect'] = async (listKept) => {
    for (const kept of await listKept()) answers.push(await kept.isElsewhere());
    return 0;
  };
  await withRepository(own!, { collect } as never).collect();
  expect(answers).toEqual([true]);
  expect(readdirSync(pathOf('main/incoming'))).toEqual([]);
});

it('releases the snapshots of an archive that is removed while its manifest is unreadable', async () => {
  const { own, sign } = sim.deps.archives!;
  const { manifest } = await readArchive(sim.deps.archives!, await backUp());
  const restic = { repository: 'a'.repeat(64), snapshot: 'b'.repeat(64), tree: 'c'.repeat(64) };
  const { bytes } = encodeManifest({ ...manifest, payloads: [{ ...manifest.payloads[0]!, format: 'tar', restic }] });
  const id = await own!.putManifest(bytes, sign(bytes));
  const unreadable = { ...own!, manifest: () => Promise.reject(new Fault('ARCHIVE_DAMAGED', 'no signature')) };
  const { recallSnapshots } = openStoreMemory(sim.deps.state, undefined, pathOf('main'));
  const markUnreferenced = vi.fn();
  await withRepository(unreadable, { mayHold: () => true, markUnreferenced } as never, { recallSnapshots }).remove(id);
  expect(markUnreferenced).toHaveBeenLastCalledWith([restic]);
  expect(recallSnapshots(id)).toEqual([]);
});

describe('damage', () => {
  it.each([
    ['offsite', ['--store', 'offsite'], 'replica offsite'],
    ['main', [], 'archives'],
  ])('in the store %s is remembered until the controller has repaired it', async (store, flags, check) => {
    const ids = [await backUp(), await backUp()];
    await replicateDue();
    await damage(store, ids[0]!);
    expect((await run('backups', 'verify', ids[0]!, ...flags)).code).toBe(1);
    const marked = { damagedAtMs: expect.any(Number) };
    expect(await readJson('backups', 'list', ...flags)).toMatchObject([marked, marked]);
    expect(await findCheck(check)).toMatchObject({ ok: false });
    await replicateDue();
    expect(await findCheck(check)).toMatchObject({ ok: true });
    expect((await run('backups', 'verify', ...ids, ...flags)).code).toBe(0);
  });

  it('is not inherited from an archive that only the replica still has', async () => {
    const first = await backUp();
    await replicateDue();
    await damage('offsite', first);
    await run('backups', 'verify', first, '--store', 'offsite');
    const second = await backUp();
    await run('backups', 'remove', first, '--yes');
    await replicateDue();
    expect((await run('backups', 'verify', second, '--store', 'offsite')).code).toBe(0);
  });

  it('in both stores fails the replication, without being read again', async () => {
    const id = await backUp();
    await replicateDue();
    for (const store of ['main', 'offsite']) await damage(store, id);
    await run('backups', 'verify', id);
    expect((await run('backups', 'replicate')).code).toBe(1);
    const verify = vi.spyOn(sim.deps.archives!.replicas![0]!.store, 'verify');
    expect((await run('backups', 'replicate')).code).toBe(1);
    expect(verify).not.toHaveBeenCalled();
    expect(await findCheck('replica offsite')).toMatchObject({ ok: false });
  });

  it('is not what a store reports that cannot be read', async () => {
    expect(() => classifyReadError(new Fault('ARCHIVE_FAILED', 'permission denied'))).toThrow();
    const id = await backUp();
    rmSync(pathOf('main/blobs/sha256'), { recursive: true });
    writeFileSync(pathOf('main/blobs/sha256'), '');
    expect(await readJson('backups', 'verify', id)).toMatchObject([{ fault: { code: 'ARCHIVE_FAILED' } }]);
    expect(await readJson('backups', 'list')).toMatchObject([{ damagedAtMs: null }]);
  });

  it('is not what a check finds on a disk that is not mounted, whose archives are not off-site', async () => {
    await backUp();
    await replicateDue();
    await unmount('offsite');
    const [main, offsite] = await readJson('backups', 'check');
    expect(main).toMatchObject({ damaged: [], failure: null });
    expect(offsite).toMatchObject({ damaged: [], failure: { code: 'ARCHIVE_STORE_GONE' } });
    expect(await readJson('backups', 'list')).toMatchObject([{ damagedAtMs: null, replicas: [] }]);
    expect(await findCheck('store check')).toMatchObject({ warning: true });
  });

  it('is not an archive that was removed', async () => {
    const [first, second] = [await backUp(), await backUp()];
    await replicateDue();
    await run('backups', 'remove', first, '--yes');
    expect((await run('backups', 'check')).code).toBe(0);
    expect(await readJson('backups', 'list')).toMatchObject([{ id: second }]);
  });

  it('in a tar is found by the check, and repaired by the next backup', async () => {
    const id = await backUp();
    await damage('main', id);
    expect((await run('backups', 'check')).code).toBe(1);
    expect((await readJson('backups', 'check', '--last'))[0]).toMatchObject({ count: 1, damaged: [id] });
    await backUp();
    expect(await readJson('backups', 'list')).toMatchObject([{ damagedAtMs: null }, { damagedAtMs: null }]);
  });

  it('is forgotten once a blob that was put back by hand has been verified', async () => {
    const id = await backUp();
    cpSync(pathOf('main/blobs'), pathOf('saved'), { recursive: true });
    await damage('main', id);
    await run('backups', 'verify', id);
    rmSync(pathOf('main/blobs'), { recursive: true });
    renameSync(pathOf('saved'), pathOf('main/blobs'));
    await run('backups', 'verify', id);
    expect((await sim.deps.archives!.health!.inspect(signal)).damaged).toEqual([]);
  });

  it('in restic makes the next backups read their snapshots back, until one is intact', async () => {
    let isDamaged = true;
    const read = vi.fn(async function* () {
      if (isDamaged) throw new Fault('ARCHIVE_DAMAGED', 'ciphertext verification failed');
      yield Buffer.alloc(1);
    });
    const deps = { ...sim.deps, archives: { ...sim.deps.archives!, repository: { read } as never } };
    const records = [{ ...payloadOf('data', ''), restic: { repository: 'a', snapshot: 'b', tree: 'c' } }];
    const confirm = () => confirmResticPayloads(deps, 'shop', records, signal);
    await confirm();
    sim.deps.state.archive.resticDamagedAtMs.put('shop', 1);
    await expect(confirm()).rejects.toMatchObject({ code: 'REPOSITORY_REFUSED' });
    isDamaged = false;
    await confirm();
    await confirm();
    expect(read).toHaveBeenCalledTimes(2);
  });
});
