// Pins the bytes of packs, exports and the helper image, whose digests are stored, and has tar read the other headers.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { expect, it } from 'vitest';
import { writeEnvelope } from '../../../src/adapters/archive/tar-envelope.ts';
import { packTar } from '../../../src/adapters/docker/helper/tar-format.ts';
import { packJobFiles } from '../../../src/adapters/docker/jobs/create-request.ts';
import { FilePacker } from '../../../src/core/archive/file-pack.ts';
import { encodeTarHeader } from '../../../src/core/archive/tar-writer.ts';

const sha256 = (...parts: Uint8Array[]) => createHash('sha256').update(Buffer.concat(parts)).digest('hex');

/** The last name has a character across the end of the header's name field. */
const NAMES = ['a', 'größe/大小', 'n'.repeat(99), 'n'.repeat(100), 'n'.repeat(101), `${'n'.repeat(99)}大`];

it('keeps the bytes of a pack', () => {
  const packer = new FilePacker();
  const files = NAMES.flatMap(
    (path) =>
      [
        { path, mode: '100644', bytes: Buffer.alloc(0) },
        { path: `${path}x`, mode: '100755', bytes: Buffer.alloc(513, 1) },
        { path: `${path}l`, mode: '120000', bytes: Buffer.from(path) },
      ] as const,
  );
  const packs = [...files.map((file) => packer.add(file)), packer.flush()].filter((pack) => pack !== null);
  expect(sha256(...packs)).toBe('470c192653571b248740209c22b7afc74a84c8449491ce94385e87b2d701a348');
});

it('keeps the bytes of an export', async () => {
  const files = [0, 1, 512, 513].map((sizeBytes) => ({
    name: `blobs/${sizeBytes}`,
    sizeBytes,
    content: Readable.from([Buffer.alloc(sizeBytes, 1)]),
  }));
  expect(sha256(...(await Array.fromAsync(writeEnvelope(Readable.from(files)))))).toBe(
    '5acd2db7dcc1514831bcf670cd37441feb540dd8dc19dbc13616a01b07fd258c',
  );
});

it('keeps the header of an exported file of 8 GiB', async () => {
  const files = Readable.from([{ name: 'large', sizeBytes: 2 ** 33, content: Readable.from([]) }]);
  expect(sha256((await writeEnvelope(files).next()).value)).toBe(
    'd5dae6a5f35bfb77710e2a98ebfeef4775a17cfc781605c7aae5b16b69521436',
  );
});

it('keeps the bytes of an archive for a helper container', () => {
  const entries = NAMES.flatMap(
    (path) =>
      [
        { path, kind: 'file', content: Buffer.alloc(513, 1), mode: 0o755 },
        { path, kind: 'link', content: Buffer.concat([Buffer.from(path), Buffer.of(0xff)]) },
      ] as const,
  );
  expect(sha256(packTar(entries))).toBe('536ed8d95498c4f54ea5735b1318da866fce39bb9449af6cfb3a59349fc16b37');
});

it('writes owners, folders and long paths that tar reads', () => {
  const path = `${'d'.repeat(150)}/file`;
  const input = Buffer.concat([
    encodeTarHeader('data/', 0, '5', 0o2770, { uid: 0o7777777, gid: 999 }),
    packJobFiles([{ path: `/${path}`, mode: 0o440, uid: 1000, gid: 1001, content: 'größe' }]),
  ]);
  const listing = execFileSync('tar', ['-tvf', '-', '--numeric-owner'], { input, encoding: 'utf8' });
  const rows = listing
    .trim()
    .split('\n')
    .map((line) => line.split(/ +/).toSpliced(3, 2).join(' '));
  expect(rows).toEqual(['drwxrws--- 2097151/999 0 data/', `-r--r----- 1000/1001 7 ${path}`]);
});
