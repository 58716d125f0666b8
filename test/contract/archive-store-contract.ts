// The tests that every archive store must pass.
import { createHash, randomBytes } from 'node:crypto';
import { afterEach, expect, it } from 'vitest';
import { RemoteStore } from '../../src/adapters/archive/remote/remote-store.ts';
import { canonicalBytes } from '../../src/core/archive/canonical-json.ts';
import { encodeGroup, encodeManifest, MANIFEST_VERSION, type Manifest } from '../../src/core/archive/manifest.ts';
import { Fault } from '../../src/core/fault.ts';
import type { ArchiveStore } from '../../src/ports/archive-store.ts';
import { catchFaultCode, chunksOf, readAll } from '../adapters/archive/store-fixture.ts';
import { blobOf, payloadOf, SAMPLE_TEXTS, sampleGroup, sampleManifest } from '../core/archive/sample.ts';

export const MIB = 1024 * 1024;

export interface Harness {
  readonly store: ArchiveStore;
  /** Whether the store can report its free space. */
  readonly knowsSpace: boolean;
  /** Opens the same store again, as another process would. */
  again(): ArchiveStore;
  /** Deletes a blob or manifest, or corrupts it without changing its size. */
  spoil(kind: 'blob' | 'manifest', digest: string, how: 'gone' | 'changed'): Promise<void>;
  dispose(): Promise<void>;
}

export const pathOf = {
  blob: (id: string) => `blobs/sha256/${id.slice(0, 2)}/${id}`,
  manifest: (id: string) => `manifests/${id}.json`,
};

/** A folder knows which blobs a writer holds. A remote store leaves all of them to a later collection, and says so. */
const expectNothingCollected = (store: ArchiveStore): object =>
  store instanceof RemoteStore ? { blobs: 0, sizeBytes: 0, deferred: expect.any(String) } : { blobs: 0, sizeBytes: 0 };

const UNKNOWN_ID = 'f'.repeat(64);

export function testArchiveStore(createHarness: () => Promise<Harness>): void {
  let harness: Harness | null = null;
  const setUp = async (): Promise<Harness> => {
    harness = await createHarness();
    return harness;
  };
  afterEach(async () => {
    await harness?.dispose();
    harness = null;
  });

  const putSample = async (store: ArchiveStore, change: Partial<Manifest> = {}): Promise<string> => {
    for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
    return await store.putManifest(encodeManifest(sampleManifest(change)).bytes, 'signed');
  };

  it('stores a blob under its SHA-256 and reads it back', async () => {
    const { store, again } = await setUp();
    const content = randomBytes(3_000_001);
    const blob = await store.putBlob(
      chunksOf(content.subarray(0, 7), content.subarray(7, 2_000_000), content.subarray(2_000_000)),
    );
    expect(blob).toEqual({ digest: createHash('sha256').update(content).digest('hex'), sizeBytes: content.length });
    expect((await readAll(again().readBlob(blob.digest))).equals(content)).toBe(true);
    expect(await store.hasBlob(blob.digest)).toBe(true);
    expect(await store.hasBlob(UNKNOWN_ID)).toBe(false);
    expect(await store.hasBlob(blob.digest, content.length)).toBe(true);
    expect(await store.hasBlob(blob.digest, content.length + 1), 'wrong size').toBe(false);
  });

  it('stores a blob that needs a multipart upload', async () => {
    const { store, again } = await setUp();
    const content = randomBytes(11 * MIB + 1);
    const parts = Array.from({ length: 12 }, (_, index) => content.subarray(index * MIB, (index + 1) * MIB));
    const blob = await store.putBlob(chunksOf(...parts));
    expect((await readAll(again().readBlob(blob.digest))).equals(content)).toBe(true);
    await store.release([blob.digest]);
    expect(await store.collect()).toEqual({ blobs: 1, sizeBytes: content.length });
    expect(await store.putBlob(chunksOf(...parts), undefined, blob), 'announced').toEqual(blob);
    expect((await readAll(again().readBlob(blob.digest))).equals(content)).toBe(true);
  });

  it('stores an empty blob', async () => {
    const { store } = await setUp();
    const blob = await store.putBlob(chunksOf());
    expect(blob).toEqual(blobOf(''));
    expect(await readAll(store.readBlob(blob.digest))).toHaveLength(0);
  });

  it('deduplicates identical blobs', async () => {
    const { store } = await setUp();
    const blobs = await Promise.all(Array.from({ length: 8 }, () => store.putBlob(chunksOf('same', 'words'))));
    expect(new Set(blobs.map((blob) => blob.digest)).size).toBe(1);
    await store.release([blobs[0]!.digest]);
    expect(await store.collect()).toEqual({ blobs: 1, sizeBytes: 9 });
  });

  it('stores nothing when the source fails, and rethrows its error', async () => {
    const { store } = await setUp();
    const failing = async function* () {
      yield Buffer.from('half');
      throw new Fault('IMAGE_MISSING', 'the source has broken');
    };
    expect(await catchFaultCode(store.putBlob(failing()))).toBe('IMAGE_MISSING');
    expect(await store.hasBlob(blobOf('half').digest)).toBe(false);
    expect(await store.collect()).toEqual({ blobs: 0, sizeBytes: 0 });
  });

  it('can be cancelled even while the source hangs', async () => {
    const { store } = await setUp();
    const controller = new AbortController();
    const hanging = async function* () {
      yield Buffer.from('half');
      controller.abort();
      await new Promise(() => {});
    };
    expect(await catchFaultCode(store.putBlob(hanging(), controller.signal))).toBe('CANCELLED');
    expect(await catchFaultCode(store.putBlob(chunksOf('x'), controller.signal))).toBe('CANCELLED');
    const { digest } = await store.putBlob(chunksOf('y'));
    expect(await catchFaultCode(readAll(store.readBlob(digest, controller.signal)))).toBe('CANCELLED');
  });

  it.each([
    ['other content', blobOf('other')],
    ['another size', { ...blobOf('words'), sizeBytes: 6 }],
    ['fewer bytes', { ...blobOf('words'), sizeBytes: 4 }],
  ])('rejects a blob that was expected to have %s', async (_, expected) => {
    const { store } = await setUp();
    expect(await catchFaultCode(store.putBlob(chunksOf('wo', 'rds'), undefined, expected))).toBe('ARCHIVE_DAMAGED');
    expect(await store.collect()).toEqual({ blobs: 0, sizeBytes: 0 });
  });

  it('fails at the end of a corrupted blob', async () => {
    const { store, spoil } = await setUp();
    const content = randomBytes(2_000_000);
    const { digest } = await store.putBlob(chunksOf(content));
    await spoil('blob', digest, 'changed');
    expect(await catchFaultCode(readAll(store.readBlob(digest)))).toBe('ARCHIVE_DAMAGED');
    await store.putBlob(chunksOf(content));
    expect((await readAll(store.readBlob(digest))).equals(content), 'storing it again repairs it').toBe(true);
  });

  it('reports a missing blob', async () => {
    const { store } = await setUp();
    expect(await catchFaultCode(readAll(store.readBlob(UNKNOWN_ID)))).toBe('ARCHIVE_MISSING');
  });

  it.each(['abc', '', `${UNKNOWN_ID.slice(1)}F`, '../'.repeat(22).slice(0, 64), `${UNKNOWN_ID}0`])(
    'rejects the invalid ID %j',
    async (id) => {
      const { store } = await setUp();
      expect(await catchFaultCode(store.manifest(id))).toBe('ARCHIVE_INVALID');
      expect(await catchFaultCode(store.hasBlob(id))).toBe('ARCHIVE_INVALID');
      expect(await catchFaultCode(store.remove(id))).toBe('ARCHIVE_INVALID');
    },
  );

  it('accepts a manifest only when all its blobs exist', async () => {
    const { store, again } = await setUp();
    const { id, bytes } = encodeManifest(sampleManifest());
    for (const text of SAMPLE_TEXTS) {
      expect(await catchFaultCode(store.putManifest(bytes, 'signed'))).toBe('ARCHIVE_MISSING');
      expect(await store.list()).toEqual([]);
      await store.putBlob(chunksOf(text));
    }
    expect(await store.putManifest(bytes, 'signed')).toBe(id);
    const listed = {
      kind: 'archive',
      id,
      stack: 'sso',
      group: 'identity',
      purpose: 'backup',
      commit: sampleManifest().revision?.commit,
      madeAtMs: sampleManifest().madeAtMs,
      sizeBytes: SAMPLE_TEXTS.join('').length,
      blobs: 4,
    };
    for (const client of [store, again()]) {
      expect(await client.list()).toEqual([listed]);
      expect(await client.manifest(id)).toEqual({ id, bytes: Buffer.from(bytes), signature: 'signed' });
    }
  });

  it('lists the newest first', async () => {
    const { store } = await setUp();
    const ids = [];
    for (const madeAtMs of [2, 3, 1]) ids.push(await putSample(store, { madeAtMs }));
    expect((await store.list()).map((archive) => archive.id)).toEqual([ids[1], ids[0], ids[2]]);
  });

  it('writes an archive once: the same manifest again changes nothing', async () => {
    const { store } = await setUp();
    const id = await putSample(store);
    expect(await store.putManifest(encodeManifest(sampleManifest()).bytes, 'signed by another')).toBe(id);
    expect((await store.manifest(id)).signature).toBe('signed');
    expect(await store.list()).toHaveLength(1);
  });

  it('rejects an invalid, newer or unsigned manifest', async () => {
    const { store } = await setUp();
    expect(await catchFaultCode(store.putManifest(Buffer.from('{}'), 'signed'))).toBe('ARCHIVE_INVALID');
    expect(
      await catchFaultCode(
        store.putManifest(canonicalBytes({ ...sampleManifest(), version: MANIFEST_VERSION + 1 }), 'signed'),
      ),
    ).toBe('ARCHIVE_TOO_NEW');
    await putSample(store, { madeAtMs: 1 });
    expect(await catchFaultCode(store.putManifest(encodeManifest(sampleManifest()).bytes, ''))).toBe('ARCHIVE_INVALID');
    expect(await store.list()).toHaveLength(1);
  });

  it('lists a corrupted archive as damaged instead of omitting it', async () => {
    const { store, again, spoil } = await setUp();
    const id = await putSample(store);
    await spoil('manifest', id, 'changed');
    expect(await catchFaultCode(store.manifest(id))).toBe('ARCHIVE_DAMAGED');
    for (const client of [store, again()])
      expect(await client.list()).toMatchObject([{ kind: 'damaged', id, code: 'ARCHIVE_DAMAGED' }]);
    await store.putManifest(encodeManifest(sampleManifest()).bytes, 'signed');
    expect(await store.list(), 'storing it again repairs it').toMatchObject([{ kind: 'archive', id }]);
  });

  it('removes an archive and collects its unshared blobs', async () => {
    const { store } = await setUp();
    const first = await putSample(store);
    const second = await putSample(store, { madeAtMs: 1, payloads: [payloadOf('data', SAMPLE_TEXTS[0])] });
    const own = SAMPLE_TEXTS[3];
    expect(await store.collect()).toEqual({ blobs: 0, sizeBytes: 0 });
    expect(await store.remove(first)).toBe(true);
    expect(await store.remove(first)).toBe(false);
    expect(await catchFaultCode(store.manifest(first))).toBe('ARCHIVE_MISSING');
    expect(await store.collect([blobOf(own).digest]), 'pinned').toEqual({ blobs: 0, sizeBytes: 0 });
    // The second putSample stored this blob again, but its manifest does not reference it.
    await store.release([blobOf(own).digest]);
    expect(await store.collect()).toEqual({ blobs: 1, sizeBytes: own.length });
    expect((await store.verify(second)).wrong).toEqual([]);
  });

  it('does not collect a blob that a running writer has stored or looked up', async () => {
    const { store, again } = await setUp();
    const { digest } = await store.putBlob(chunksOf('new'));
    expect(await again().collect()).toEqual(expectNothingCollected(store));
    const other = again();
    expect(await other.hasBlob(digest)).toBe(true);
    await store.release([digest]);
    expect(await store.collect()).toEqual(expectNothingCollected(store));
    await other.release([digest]);
    expect(await store.collect()).toEqual({ blobs: 1, sizeBytes: 3 });
    expect(await store.hasBlob(digest)).toBe(false);
  });

  it('keeps a blob until both of its writers have released it', async () => {
    const { store, again } = await setUp();
    const other = again();
    const { digest } = await store.putBlob(chunksOf('shared'));
    await other.putBlob(chunksOf('shared'));
    await other.close();
    expect(await again().collect()).toEqual(expectNothingCollected(store));
    await store.close();
    expect(await again().collect()).toEqual({ blobs: 1, sizeBytes: 6 });
    expect(await store.putBlob(chunksOf('shared')), 'used again').toMatchObject({ digest });
  });

  it('collects nothing while a manifest is unreadable', async () => {
    const { store, spoil } = await setUp();
    const id = await putSample(store);
    const { digest } = await store.putBlob(chunksOf('unneeded'));
    await store.release([digest]);
    await spoil('manifest', id, 'changed');
    expect(await catchFaultCode(store.collect())).toBe('ARCHIVE_DAMAGED');
    expect(await store.hasBlob(digest)).toBe(true);
  });

  it('verifies by reading everything again', async () => {
    const { store, spoil } = await setUp();
    const id = await putSample(store);
    const sizeBytes = SAMPLE_TEXTS.join('').length;
    expect(await store.verify(id)).toEqual({ id, blobs: 4, sizeBytes, wrong: [] });
    const [changed, gone] = [blobOf(SAMPLE_TEXTS[0]).digest, blobOf(SAMPLE_TEXTS[1]).digest];
    await spoil('blob', changed, 'changed');
    await spoil('blob', gone, 'gone');
    const { wrong } = await store.verify(id);
    expect(wrong).toHaveLength(2);
    expect(wrong).toContainEqual({ digest: changed, kind: 'blob', what: 'damaged' });
    expect(wrong).toContainEqual({ digest: gone, kind: 'blob', what: 'missing' });
    await spoil('manifest', id, 'changed');
    expect(await catchFaultCode(store.verify(id))).toBe('ARCHIVE_DAMAGED');
    expect(await catchFaultCode(store.verify(UNKNOWN_ID))).toBe('ARCHIVE_MISSING');
    const stopped = AbortSignal.abort();
    await spoil('manifest', id, 'gone');
    const whole = await putSample(store);
    expect(await catchFaultCode(store.verify(whole, stopped))).toBe('CANCELLED');
  });

  it('accepts a group only if its members exist, and protects them from removal', async () => {
    const { store, spoil } = await setUp();
    const sso = await putSample(store);
    const pg = await putSample(store, { stack: 'pg', project: 'pg' });
    const group = encodeGroup(
      sampleGroup([
        { stack: 'sso', archive: sso },
        { stack: 'pg', archive: pg },
      ]),
    );
    const lacking = encodeGroup(sampleGroup([{ stack: 'sso', archive: UNKNOWN_ID }]));
    expect(await catchFaultCode(store.putManifest(lacking.bytes, 'signed'))).toBe('ARCHIVE_MISSING');
    const swapped = encodeGroup(sampleGroup([{ stack: 'sso', archive: pg }]));
    expect(await catchFaultCode(store.putManifest(swapped.bytes, 'signed'))).toBe('ARCHIVE_INVALID');
    expect(await store.putManifest(group.bytes, 'signed')).toBe(group.id);
    expect((await store.list()).map((archive) => archive.kind).sort()).toEqual(['archive', 'archive', 'group']);
    expect(await catchFaultCode(store.remove(pg))).toBe('ARCHIVE_IN_USE');
    expect(await store.verify(group.id)).toMatchObject({ blobs: 4, wrong: [] });
    await spoil('manifest', pg, 'gone');
    expect((await store.verify(group.id)).wrong).toEqual([{ digest: pg, kind: 'manifest', what: 'missing' }]);
    expect(await store.remove(group.id)).toBe(true);
    expect(await store.remove(sso)).toBe(true);
  });

  it('starts out empty', async () => {
    const { store, knowsSpace } = await setUp();
    expect(await store.list()).toEqual([]);
    expect(await store.collect()).toEqual({ blobs: 0, sizeBytes: 0 });
    expect(await store.remove(UNKNOWN_ID)).toBe(false);
    const freeBytes = await store.freeBytes();
    if (knowsSpace) expect(freeBytes).toBeGreaterThan(0);
    else expect(freeBytes).toBeNull();
    await store.release([UNKNOWN_ID]);
  });

  it('supports concurrent writers and a collector', async () => {
    const { store, again } = await setUp();
    const write = async (number: number) => {
      const own = again();
      const text = `volume ${number % 3}`;
      for (const shared of [...SAMPLE_TEXTS, text]) await own.putBlob(chunksOf(shared));
      const { bytes } = encodeManifest(sampleManifest({ madeAtMs: number, payloads: [payloadOf('data', text)] }));
      return await own.putManifest(bytes, 'signed');
    };
    const collecting = (async () => {
      for (let round = 0; round < 10; round++) await store.collect();
    })();
    const ids = await Promise.all(Array.from({ length: 12 }, (_, number) => write(number)));
    await collecting;
    expect(await store.list()).toHaveLength(12);
    for (const id of ids) expect((await store.verify(id)).wrong).toEqual([]);
  });
}
