// Tests that archives with payloads in restic are listed, read, verified, exported and collected like any others.
import { randomBytes } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { exportArchive, importArchive } from '../../src/adapters/archive/export-import.ts';
import { withRepository } from '../../src/adapters/archive/with-repository.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { ExternalRepository } from '../../src/adapters/restic/external-repository.ts';
import { encodeManifest } from '../../src/core/archive/manifest.ts';
import type { PayloadRecord } from '../../src/core/archive/payload.ts';
import { Fault } from '../../src/core/fault.ts';
import type { ArchiveStore } from '../../src/ports/archive-store.ts';
import { catchFaultCode, chunksOf, readAll } from '../adapters/archive/store-fixture.ts';
import { makeWorld, type ResticWorld } from '../adapters/restic/real-restic.ts';
import { payloadOf, SAMPLE_TEXTS, sampleManifest, VOLUME_TEXT } from '../core/archive/sample.ts';

const TIMEOUT_MS = 90_000;
const signal = new AbortController().signal;

let world: ResticWorld;
const opened: ArchiveStore[] = [];
afterEach(async () => {
  for (const store of opened.splice(0)) await store.close();
  world.dispose();
});

function openRepository(): ExternalRepository {
  return new ExternalRepository({
    programs: { run, spawnStream },
    redactor: { add() {} },
    repository: world.repository,
    passwordFile: world.passwordFile,
    cacheDirectory: join(world.dir, 'cache'),
    directory: join(world.dir, 'archives', 'restic'),
  });
}

function open(repository: ExternalRepository | null, directory = join(world.dir, 'archives')): ArchiveStore {
  const holdsElsewhere = async (place: NonNullable<PayloadRecord['restic']>) =>
    (await repository?.contains(place)) ?? false;
  const store = withRepository(new DirStore({ directory, holdsElsewhere }), repository);
  opened.push(store);
  return store;
}

const snapshots = (): number => (JSON.parse(world.restic('snapshots', '--json')) as unknown[]).length;

/** Stores an archive with its volume in the repository and its small files in the store. */
async function putArchive(store: ArchiveStore, repository: ExternalRepository, tar: Uint8Array, madeAtMs = 1) {
  for (const text of SAMPLE_TEXTS) if (text !== VOLUME_TEXT) await store.putBlob(chunksOf(text));
  const writer = await repository.open(signal);
  const put = await writer.put(chunksOf(tar), { stack: 'sso', signal });
  const payload: PayloadRecord = {
    ...payloadOf('data', ''),
    format: 'tar',
    plainDigest: put.blob.digest,
    plainBytes: put.blob.sizeBytes,
    ...put,
  };
  const { bytes } = encodeManifest(sampleManifest({ version: 2, payloads: [payload], madeAtMs }));
  const id = await store.putManifest(bytes, 'signed');
  writer.close();
  return { id, payload, bytes };
}

function setUp() {
  world = makeWorld();
  const repository = openRepository();
  return { repository, store: open(repository) };
}

function flipByte(): void {
  const packs = readdirSync(join(world.repository, 'data'), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort((a, b) => statSync(b).size - statSync(a).size);
  const path = packs[0]!;
  const bytes = readFileSync(path);
  bytes[bytes.length >> 1]! ^= 1;
  chmodSync(path, 0o600);
  writeFileSync(path, bytes);
}

describe('an archive with data in restic', { timeout: TIMEOUT_MS }, () => {
  it('is listed, read by the digest of its tar, and verified', async () => {
    const { repository, store } = setUp();
    const tar = randomBytes(2_000_000);
    const { id, payload } = await putArchive(store, repository, tar);
    expect(await store.list()).toMatchObject([{ kind: 'archive', id }]);
    expect(
      existsSync(join(world.dir, 'archives/blobs/sha256', payload.blob.digest.slice(0, 2), payload.blob.digest)),
    ).toBe(false);
    expect((await readAll(store.readBlob(payload.blob.digest))).equals(tar)).toBe(true);
    expect(await store.hasBlob(payload.blob.digest)).toBe(true);
    expect(await store.verify(id)).toMatchObject({ id, wrong: [] });
    expect((await store.verify(id)).sizeBytes).toBeGreaterThan(tar.length);
  });

  it('reports which blob is damaged or missing', async () => {
    const { repository, store } = setUp();
    const { id, payload } = await putArchive(store, repository, randomBytes(2_000_000));
    flipByte();
    expect((await store.verify(id)).wrong).toEqual([{ digest: payload.blob.digest, kind: 'blob', what: 'damaged' }]);
    world.restic('forget', payload.restic!.snapshot);
    expect((await store.verify(id)).wrong).toEqual([{ digest: payload.blob.digest, kind: 'blob', what: 'missing' }]);
  });

  it('cannot be verified while restic is unavailable', async () => {
    const { repository, store } = setUp();
    const { id, payload } = await putArchive(store, repository, Buffer.from('tar'));
    const without = open(null);
    expect(await catchFaultCode(without.verify(id))).toBe('REPOSITORY_REFUSED');
    expect(await catchFaultCode(readAll(without.readBlob(payload.blob.digest)))).toBe('REPOSITORY_REFUSED');
    expect(await catchFaultCode(readAll(without.readBlob('0'.repeat(64))))).toBe('ARCHIVE_MISSING');
    writeFileSync(world.passwordFile, 'wrong');
    expect(await catchFaultCode(store.verify(id))).toBe('REPOSITORY_REFUSED');
  });

  it('is rejected by a store that has no access to its data', async () => {
    const { repository, store } = setUp();
    const { bytes, payload } = await putArchive(store, repository, Buffer.from('tar'));
    const other = open(null, join(world.dir, 'other'));
    for (const text of SAMPLE_TEXTS) await other.putBlob(chunksOf(text));
    expect(await catchFaultCode(other.putManifest(bytes, 'signed'))).toBe('ARCHIVE_MISSING');
    world.restic('forget', payload.restic!.snapshot);
    const again = open(openRepository(), join(world.dir, 'again'));
    for (const text of SAMPLE_TEXTS) await again.putBlob(chunksOf(text));
    expect(await catchFaultCode(again.putManifest(bytes, 'signed'))).toBe('ARCHIVE_MISSING');
  });

  it('exports to a self-contained .bak that imports without restic under the same ID', async () => {
    const { repository, store } = setUp();
    const tar = randomBytes(700_000);
    const { id, payload } = await putArchive(store, repository, tar);
    const bak = await readAll(exportArchive(store, id));
    const other = open(null, join(world.dir, 'other'));
    expect(await importArchive(other, chunksOf(bak))).toMatchObject({ id });
    expect(await other.verify(id)).toMatchObject({ wrong: [] });
    expect((await readAll(other.readBlob(payload.blob.digest))).equals(tar)).toBe(true);
    await other.collect();
    expect(
      (await readAll(other.readBlob(payload.blob.digest))).equals(tar),
      'garbage collection keeps the imported copy',
    ).toBe(true);
    flipByte();
    expect(await catchFaultCode(readAll(exportArchive(store, id)))).toBe('ARCHIVE_DAMAGED');
  });

  it('is read from any snapshot that holds the same data', async () => {
    const { repository, store } = setUp();
    const tar = randomBytes(500_000);
    const first = await putArchive(store, repository, tar, 1);
    const second = await putArchive(store, repository, tar, 2);
    expect(first.payload.blob).toEqual(second.payload.blob);
    world.restic('forget', second.payload.restic!.snapshot);
    expect((await readAll(store.readBlob(second.payload.blob.digest))).equals(tar)).toBe(true);
  });

  it('loses its snapshot after removal, while other archives keep theirs', async () => {
    const { repository, store } = setUp();
    const removed = await putArchive(store, repository, randomBytes(300_000), 1);
    const kept = await putArchive(store, repository, randomBytes(300_000), 2);
    await store.collect();
    expect(snapshots()).toBe(2);
    expect(await store.remove(removed.id)).toBe(true);
    expect(snapshots()).toBe(2);
    await store.collect();
    expect(snapshots()).toBe(1);
    expect(await store.verify(kept.id)).toMatchObject({ wrong: [] });
  });

  it('finishes the removals and interrupted backups that earlier releases have recorded', async () => {
    const { store } = setUp();
    const run = 'a'.repeat(32);
    const backUp = (tags: string): string =>
      JSON.parse(world.restic('backup', '--json', '--quiet', '--tag', tags, world.passwordFile)).snapshot_id;
    const [removed, foreign] = [backUp('windlass'), backUp('by-hand')];
    backUp(`windlass,run=${run}`);
    const records = join(world.dir, 'archives/restic');
    mkdirSync(records, { recursive: true });
    for (const name of [`unneeded-${removed}`, `begun-${run}`]) writeFileSync(join(records, name), '');
    await store.collect();
    expect(readdirSync(join(world.repository, 'snapshots'))).toEqual([foreign]);
  });

  it('keeps its data when its manifest is unreadable or missing', async () => {
    const { repository, store } = setUp();
    const first = await putArchive(store, repository, randomBytes(300_000), 1);
    const second = await putArchive(store, repository, randomBytes(300_000), 2);
    await store.remove(first.id);
    const path = join(world.dir, 'archives/manifests', `${second.id}.json`);
    chmodSync(path, 0o600);
    writeFileSync(path, 'spoiled');
    expect(await catchFaultCode(store.collect())).toBe('ARCHIVE_DAMAGED');
    expect(snapshots()).toBe(2);
    await open(openRepository(), join(world.dir, 'unmounted')).collect();
    // Only the snapshot of the explicitly removed archive may be deleted.
    expect(JSON.stringify(JSON.parse(world.restic('snapshots', '--json')))).toContain(second.payload.restic!.snapshot);
  });

  it('is not listed, and leaves nothing, when its data could not be read to the end', async () => {
    const { repository, store } = setUp();
    const writer = await repository.open(signal);
    async function* half(): AsyncGenerator<Uint8Array> {
      yield randomBytes(100_000);
      throw new Fault('PAYLOAD_FAILED', 'half');
    }
    expect(await catchFaultCode(writer.put(half(), { stack: 'sso', signal }))).toBe('PAYLOAD_FAILED');
    writer.close();
    expect(await store.list()).toEqual([]);
    await store.collect();
    expect(snapshots()).toBe(0);
  });
});
