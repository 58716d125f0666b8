import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { DirStore } from '../../../src/adapters/archive/directory/dir-store.ts';
import {
  type ArchiveImportOptions,
  exportArchive,
  importArchive,
} from '../../../src/adapters/archive/export-import.ts';
import { openSigningKey, verifyManifestSignature } from '../../../src/adapters/archive/signing.ts';
import { type EnvelopeFile, readEnvelope, writeEnvelope } from '../../../src/adapters/archive/tar-envelope.ts';
import { canonicalBytes } from '../../../src/core/archive/canonical-json.ts';
import { encodeGroup, encodeManifest, MANIFEST_VERSION, type Manifest } from '../../../src/core/archive/manifest.ts';
import { blobOf, payloadOf, SAMPLE_TEXTS, sampleGroup, sampleManifest } from '../../core/archive/sample.ts';
import { catchFaultText, chunksOf, readAll } from './store-fixture.ts';

let directory = '';
let source: DirStore;
let destination: DirStore;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'wl-bak-'));
  source = new DirStore({ directory: join(directory, 'here') });
  destination = new DirStore({ directory: join(directory, 'there') });
});
afterEach(async () => {
  await rm(directory, { recursive: true, force: true });
});

const putSample = async (store: DirStore, change: Partial<Manifest> = {}, signature = 'signed\n'): Promise<string> => {
  const manifest = sampleManifest(change);
  for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
  return await store.putManifest(encodeManifest(manifest).bytes, signature);
};
const putGroup = async (store: DirStore) => {
  const extra = 'zstd of the database';
  await store.putBlob(chunksOf(extra));
  const sso = await putSample(store);
  const pg = await putSample(store, { stack: 'pg', project: 'pg', payloads: [payloadOf('data', extra)] });
  const members = [
    { stack: 'pg', archive: pg },
    { stack: 'sso', archive: sso },
  ];
  const edges = [{ consumer: 'sso', plug: 'database', provider: 'pg' }];
  const group = await store.putManifest(encodeGroup(sampleGroup(members, { edges })).bytes, 'signed\n');
  return { group, pg, sso, extra };
};

const filterBlobs = (names: readonly string[]): readonly string[] => names.filter((name) => /[0-9a-f]{64}$/.test(name));

/** Replaces the content of the file at `index`. */
const replaceContent = (files: [string, Buffer][], index: number, content: Buffer): [string, Buffer][] =>
  files.map((file, position) => (position === index ? [file[0], content] : file));

/** Unpacks an export, applies `change` and packs it again. */
async function repack(bytes: Uint8Array, change: (files: [string, Buffer][]) => [string, Buffer][]): Promise<Buffer> {
  const files: [string, Buffer][] = [];
  for await (const file of readEnvelope(chunksOf(bytes))) files.push([file.name, await readAll(file.content)]);
  const changed = change(files);
  async function* again(): AsyncGenerator<EnvelopeFile> {
    for (const [name, content] of changed) yield { name, sizeBytes: content.length, content: chunksOf(content) };
  }
  return await readAll(writeEnvelope(again()));
}

const importing = (bytes: Uint8Array, options: ArchiveImportOptions = {}) =>
  importArchive(destination, chunksOf(bytes), options);

describe('a .bak', () => {
  it('copies an archive to another store under the same ID', async () => {
    const id = await putSample(source);
    const imported = await importArchive(destination, exportArchive(source, id));
    expect(imported).toEqual({
      kind: 'archive',
      id,
      archives: [id],
      blobs: 4,
      sizeBytes: SAMPLE_TEXTS.join('').length,
    });
    expect(await destination.manifest(id)).toEqual(await source.manifest(id));
    expect((await destination.verify(id)).wrong).toEqual([]);
    expect(await destination.list()).toEqual(await source.list());
  });

  it('can be inspected with only tar and sha256sum', async () => {
    const id = await putSample(source);
    const file = join(directory, 'sso.bak');
    await writeFile(file, exportArchive(source, id));
    const names = execFileSync('tar', ['-tf', file], { encoding: 'utf8' }).trim().split('\n');
    const digests = SAMPLE_TEXTS.map((text) => blobOf(text).digest).sort();
    expect(names).toEqual(['manifest.json', 'manifest.sig', ...digests.map((digest) => `blobs/${digest}`)]);
    execFileSync('tar', ['-xf', file, '-C', directory]);
    const sums = digests.map((digest) => `${digest}  blobs/${digest}\n`).join('');
    execFileSync('sha256sum', ['-c'], {
      cwd: directory,
      input: `${id}  manifest.json\n${sums}`,
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    expect(await readdir(join(directory, 'blobs'))).toHaveLength(4);
  });

  it('is reproducible', async () => {
    const id = await putSample(source);
    const first = await readAll(exportArchive(source, id));
    await importing(first);
    expect((await readAll(exportArchive(destination, id))).equals(first)).toBe(true);
  });

  it('repairs a damaged blob on import', async () => {
    const id = await putSample(source);
    const bytes = await readAll(exportArchive(source, id));
    await importing(bytes);
    const { digest } = blobOf(SAMPLE_TEXTS[0]);
    const path = join(directory, 'there/blobs/sha256', digest.slice(0, 2), digest);
    await rm(path);
    await writeFile(path, 'x'.repeat(SAMPLE_TEXTS[0].length));
    expect((await destination.verify(id)).wrong).toHaveLength(1);
    await importing(bytes);
    expect((await destination.verify(id)).wrong).toEqual([]);
  });

  it('cannot be imported if it was exported from a damaged archive', async () => {
    const id = await putSample(source);
    const { digest } = blobOf(SAMPLE_TEXTS[0]);
    const path = join(directory, 'here/blobs/sha256', digest.slice(0, 2), digest);
    await rm(path);
    await writeFile(path, 'x'.repeat(SAMPLE_TEXTS[0].length));
    const file = join(directory, 'x.bak');
    await expect(writeFile(file, exportArchive(source, id))).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
    expect(await catchFaultText(importing(await readFile(file)))).toMatch(/^ARCHIVE_(DAMAGED|INVALID)/);
    expect(await destination.list()).toEqual([]);
    expect(await catchFaultText(readAll(exportArchive(source, 'f'.repeat(64))))).toMatch(/^ARCHIVE_MISSING/);
  });

  it('keeps its signature, which is checked before any blob is stored', async () => {
    const key = openSigningKey(join(directory, 'ours'));
    const other = openSigningKey(join(directory, 'other'));
    const { bytes } = encodeManifest(sampleManifest());
    const id = await putSample(source, {}, key.sign(bytes));
    const file = await readAll(exportArchive(source, id));
    const trusting = (publicKey: string): ArchiveImportOptions => ({
      check: (manifest, signature) => verifyManifestSignature(manifest, signature, [publicKey]),
    });
    expect(await catchFaultText(importing(file, trusting(other.publicKey)))).toMatch(/^ARCHIVE_UNTRUSTED/);
    expect(await destination.collect()).toEqual({ blobs: 0, sizeBytes: 0 });
    expect((await importing(file, trusting(key.publicKey))).id).toBe(id);
  });

  it('stops importing when cancelled', async () => {
    const id = await putSample(source);
    const controller = new AbortController();
    const bytes = await readAll(exportArchive(source, id));
    async function* hanging() {
      yield bytes.subarray(0, -2_000);
      controller.abort();
      await new Promise(() => {});
    }
    expect(await catchFaultText(importArchive(destination, hanging(), { signal: controller.signal }))).toMatch(
      /^CANCELLED/,
    );
    expect(await destination.list()).toEqual([]);
  });
});

describe('an untrusted .bak', () => {
  const rawManifest = (manifest: unknown): [string, Buffer][] => [
    ['manifest.json', Buffer.from(canonicalBytes(manifest))],
    ['manifest.sig', Buffer.from('signed\n')],
  ];
  const text = Buffer.from('x');

  it.each<[string, (files: [string, Buffer][]) => [string, Buffer][], RegExp]>([
    ['without a blob', (files) => files.slice(0, -1), /^ARCHIVE_INVALID.*incomplete/],
    ['without a signature', (files) => files.filter(([name]) => name !== 'manifest.sig'), /^ARCHIVE_HOSTILE/],
    ['with its manifest last', (files) => [...files.slice(1), files[0]!], /^ARCHIVE_INVALID/],
    [
      'with an unreferenced blob',
      (files) => [...files, [`blobs/${createHash('sha256').update(text).digest('hex')}`, text]],
      /^ARCHIVE_HOSTILE.*none of its manifests/,
    ],
    [
      'with an invalid blob name',
      (files) => [...files.slice(0, 2), ['blobs/x', text], ...files.slice(2)],
      /^ARCHIVE_HOSTILE.*none of its manifests/,
    ],
    [
      'with .. in a name',
      (files) => [...files.slice(0, 2), [`blobs/../${'a'.repeat(64)}`, text], ...files.slice(2)],
      /^ARCHIVE_HOSTILE.*none of its manifests/,
    ],
    ['with a second manifest', (files) => [...files, ['group.json', text]], /^ARCHIVE_HOSTILE/],
    [
      'with a wrong blob size',
      (files) => replaceContent(files, 2, Buffer.concat([files[2]![1], text])),
      /^ARCHIVE_HOSTILE.*size does not match/,
    ],
    [
      'with a corrupted blob',
      (files) => replaceContent(files, 3, Buffer.from(files[3]![1]).fill('?', 0, 1)),
      /^ARCHIVE_DAMAGED/,
    ],
    [
      'with an invalid manifest',
      () => [
        ['manifest.json', text],
        ['manifest.sig', text],
      ],
      /^ARCHIVE_INVALID/,
    ],
    [
      'with a manifest of a newer version',
      () => rawManifest({ ...sampleManifest(), version: MANIFEST_VERSION + 1 }),
      /^ARCHIVE_TOO_NEW/,
    ],
    [
      'with a hostile manifest',
      () => rawManifest({ ...sampleManifest(), files: [{ path: '../x', mode: '100644', blob: blobOf('x') }] }),
      /^ARCHIVE_HOSTILE/,
    ],
    [
      'with the manifest of a group',
      () => rawManifest(sampleGroup([{ stack: 'a', archive: 'a'.repeat(64) }])),
      /^ARCHIVE_HOSTILE/,
    ],
    ['with an oversized signature', (files) => replaceContent(files, 1, Buffer.alloc(5_000, 0x61)), /^ARCHIVE_HOSTILE/],
    ['with an empty signature', (files) => replaceContent(files, 1, Buffer.alloc(0)), /^ARCHIVE_INVALID/],
    ['that is empty', () => [], /^ARCHIVE_INVALID/],
  ])('%s is refused, and nothing is listed or kept', async (_, change, expected) => {
    const id = await putSample(source);
    const bytes = await repack(await readAll(exportArchive(source, id)), change);
    const failure = await catchFaultText(importing(bytes));
    expect(failure).toMatch(expected);
    expect(await destination.list()).toEqual([]);
    expect(await readdir(join(directory, 'there/blobs'), { recursive: true }).then(filterBlobs, () => [])).toEqual([]);
    for (const text of SAMPLE_TEXTS) expect(await destination.hasBlob(blobOf(text).digest)).toBe(false);
  });

  it('that is incomplete has its blobs removed, except those that another archive references', async () => {
    const [shared, own] = ['zstd of the database', 'zstd of the cache'];
    await source.putBlob(chunksOf(own));
    for (const store of [source, destination]) await store.putBlob(chunksOf(shared));
    const payloads = [payloadOf('data', shared), payloadOf('cache', own)];
    const known = await putSample(destination, { stack: 'pg', project: 'pg', payloads: [payloadOf('data', shared)] });
    const id = await putSample(source, { payloads });
    const bytes = await repack(await readAll(exportArchive(source, id)), (files) => files.slice(0, -1));
    expect(await catchFaultText(importing(bytes))).toMatch(/^ARCHIVE_INVALID/);
    expect((await destination.verify(known)).wrong).toEqual([]);
    expect(await destination.hasBlob(blobOf(own).digest)).toBe(false);
  });

  it('with any bit flipped is rejected when signatures are checked', async () => {
    const key = openSigningKey(join(directory, 'ours'));
    const id = await putSample(source, {}, key.sign(encodeManifest(sampleManifest()).bytes));
    const whole = await readAll(exportArchive(source, id));
    const check: ArchiveImportOptions['check'] = (bytes, signature) =>
      verifyManifestSignature(bytes, signature, [key.publicKey]);
    const places = fc.record({
      at: fc.integer({ min: 0, max: whole.length - 1 }),
      bit: fc.integer({ min: 0, max: 7 }),
    });
    await fc.assert(
      fc.property(places, async ({ at, bit }) => {
        const bytes = Buffer.from(whole);
        bytes[at]! ^= 1 << bit;
        expect(await catchFaultText(importing(bytes, { check }))).toMatch(/^ARCHIVE_/);
        expect(await destination.list()).toEqual([]);
      }),
      { numRuns: 60 },
    );
  });

  it('with a changed manifest has a different ID', async () => {
    const id = await putSample(source);
    const bytes = await repack(await readAll(exportArchive(source, id)), (files) =>
      replaceContent(files, 0, Buffer.from(files[0]![1].toString().replace('sso', 'ssp'))),
    );
    const { id: other } = await importing(bytes);
    expect(other).not.toBe(id);
    expect((await destination.list()).map((archive) => archive.id)).toEqual([other]);
  });

  it('is rejected when truncated at any offset', async () => {
    const bytes = await readAll(exportArchive(source, await putSample(source)));
    for (let end = 0; end < bytes.length; end += 500)
      expect(await catchFaultText(importing(bytes.subarray(0, end))), String(end)).toMatch(
        /^ARCHIVE_(INVALID|DAMAGED)/,
      );
    expect(await destination.list()).toEqual([]);
  });
});

describe('a .bkg', () => {
  it('carries a group with its members, each shared blob once', async () => {
    const { group, pg, sso } = await putGroup(source);
    const file = join(directory, 'identity.bkg');
    await writeFile(file, exportArchive(source, group));
    const names = execFileSync('tar', ['-tf', file], { encoding: 'utf8' }).trim().split('\n');
    expect(names.slice(0, 6)).toEqual([
      'group.json',
      'group.sig',
      `archives/${pg}.json`,
      `archives/${pg}.sig`,
      `archives/${sso}.json`,
      `archives/${sso}.sig`,
    ]);
    expect(names).toHaveLength(6 + 5);
    const imported = await importing(await readFile(file));
    expect(imported).toMatchObject({ kind: 'group', id: group, archives: [pg, sso], blobs: 5 });
    expect((await destination.verify(group)).wrong).toEqual([]);
    expect(await destination.list()).toEqual(await source.list());
  });

  it.each<[string, (files: [string, Buffer][]) => [string, Buffer][], RegExp]>([
    ['without a member', (files) => [...files.slice(0, 4), ...files.slice(6)], /^ARCHIVE_HOSTILE/],
    [
      'with members swapped',
      (files) => replaceContent(replaceContent(files, 2, files[4]![1]), 4, files[2]![1]),
      /^ARCHIVE_DAMAGED/,
    ],
    ['without a blob', (files) => files.slice(0, -1), /^ARCHIVE_INVALID/],
    ['with an archive as group', (files) => replaceContent(files, 0, files[2]![1]), /^ARCHIVE_HOSTILE/],
  ])('%s is refused, and nothing is listed', async (_, change, expected) => {
    const { group } = await putGroup(source);
    const bytes = await repack(await readAll(exportArchive(source, group)), change);
    expect(await catchFaultText(importing(bytes))).toMatch(expected);
    expect(await destination.list()).toEqual([]);
  });
});

describe('a large archive', () => {
  it('is stored, exported and imported in constant memory', () => {
    const module = (name: string) => join(import.meta.dirname, '../../..', name);
    const script = `
      const { DirStore } = await import(process.argv[1]);
      const { exportArchive, importArchive } = await import(process.argv[2]);
      const { encodeManifest } = await import(process.argv[3]);
      const { sampleManifest, payloadOf, SAMPLE_TEXTS } = await import(process.argv[4]);
      const here = new DirStore({ directory: process.argv[5] + '/large-here' });
      const there = new DirStore({ directory: process.argv[5] + '/large-there' });
      async function* large() { for (let n = 0; n < 192; n++) yield Buffer.alloc(1 << 20, n); }
      async function* small(text) { yield Buffer.from(text); }
      for (const text of SAMPLE_TEXTS) await here.putBlob(small(text));
      const before = process.resourceUsage().maxRSS;
      const blob = await here.putBlob(large());
      const { bytes } = encodeManifest(sampleManifest({ payloads: [{ ...payloadOf('data', ''), blob }] }));
      const id = await here.putManifest(bytes, 'signed');
      await importArchive(there, exportArchive(here, id));
      const { wrong } = await there.verify(id);
      console.log(JSON.stringify({ wrong, grownKib: process.resourceUsage().maxRSS - before }));
    `;
    const output = execFileSync(
      process.execPath,
      [
        '--input-type=module',
        '-e',
        script,
        module('src/adapters/archive/directory/dir-store.ts'),
        module('src/adapters/archive/export-import.ts'),
        module('src/core/archive/manifest.ts'),
        module('test/core/archive/sample.ts'),
        directory,
      ],
      { encoding: 'utf8' },
    );
    const { wrong, grownKib } = JSON.parse(output) as { wrong: unknown[]; grownKib: number };
    expect(wrong).toEqual([]);
    expect(grownKib, 'KiB for 192 MiB').toBeLessThan(100 * 1024);
  }, 60_000);
});
