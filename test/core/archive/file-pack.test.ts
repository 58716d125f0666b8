// Tests that packs of project files are ordinary tar files, keep every file intact and share most of their blobs.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, readlinkSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { sha256Hex } from '../../../src/core/archive/canonical-json.ts';
import { FilePacker, type PackedFile, unpackFiles } from '../../../src/core/archive/file-pack.ts';
import { encodePaxHeader, encodeTarHeader } from '../../../src/core/archive/tar-writer.ts';

const file = (path: string, text: string, mode: PackedFile['mode'] = '100644'): PackedFile => ({
  path,
  mode,
  bytes: Buffer.from(text),
});

function pack(files: readonly PackedFile[]): readonly Buffer[] {
  const packer = new FilePacker();
  return [...files.map((added) => packer.add(added)), packer.flush()].filter((packed) => packed !== null);
}

const LONG = `${'é'.repeat(60)}/${'x'.repeat(200)}`;
const FILES = [
  file('empty', ''),
  file('block', 'b'.repeat(512)),
  file('bin/run', '#!/bin/sh\n', '100755'),
  file('n'.repeat(100), 'a name that fills its field'),
  file(LONG, 'long'),
  file('\ufeffline\nbreak = ü', 'odd'),
  file('link', LONG, '120000'),
];

describe('a pack of project files', () => {
  it('gives back the paths, modes and contents', () => {
    expect(pack(FILES).flatMap(unpackFiles)).toEqual(FILES);
  });

  it('can be extracted with tar', () => {
    const folder = mkdtempSync(join(tmpdir(), 'windlass-pack-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    for (const input of pack(FILES)) execFileSync('tar', ['-xmf', '-', '-C', folder], { input, stdio: 'pipe' });
    for (const { path, mode, bytes } of FILES)
      expect((mode === '120000' ? readlinkSync : readFileSync)(join(folder, path), 'utf8')).toBe(String(bytes));
    expect(statSync(join(folder, 'bin/run')).mode & 0o100).toBe(0o100);
  });

  it('keeps its digest when a file is added to another pack', () => {
    const bytes = Buffer.alloc(100_000);
    const files = Array.from({ length: 300 }, (_, index) => ({ ...file(`site/${index}.png`, ''), bytes }));
    const before = pack(files).map(sha256Hex);
    const after = pack([file('site/new.html', 'new'), ...files]).map(sha256Hex);
    expect(before.length).toBeGreaterThan(3);
    expect(after.filter((digest) => !before.includes(digest))).toHaveLength(1);
  });

  const end = Buffer.alloc(1024);
  it.each([
    ['no end marker', [encodeTarHeader('a', 0, '0')]],
    ['a truncated entry', [encodeTarHeader('a', 600, '0'), end]],
    ['a wrong checksum', [encodeTarHeader('a', 0, '0').fill('b', 0, 1), end]],
    ['a link without a target', [encodeTarHeader('a', 0, '2'), end]],
    ['a last extended header', [encodePaxHeader('a', { path: Buffer.from('a') }), end]],
    ['a name that is not UTF-8', [encodePaxHeader('a', { path: Buffer.of(0xff) }), encodeTarHeader('a', 0, '0'), end]],
  ])('is refused with %s', (_, parts) => {
    expect(() => unpackFiles(Buffer.concat(parts))).toThrow(expect.objectContaining({ code: 'ARCHIVE_INVALID' }));
  });
});
