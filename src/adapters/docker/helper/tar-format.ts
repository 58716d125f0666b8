// Packs and unpacks the small tar archives, in GNU format, that carry files to and from helper containers.

import { BLOCK_BYTES } from '../../../core/archive/tar-header.ts';
import {
  encodeTarHeader,
  getTarPadding,
  MAX_TAR_NAME_BYTES,
  TAR_END_MARKER,
} from '../../../core/archive/tar-writer.ts';

export interface TarEntry {
  readonly path: string;
  readonly kind: 'file' | 'link';
  /** For a link, its target. */
  readonly content: Uint8Array;
  readonly mode?: number;
}

/** Entries belong to root and have no timestamp, so equal entries give equal bytes. */
export function packTar(entries: readonly TarEntry[]): Buffer {
  const blocks = entries.flatMap(({ path, kind, content, mode = 0o644 }) => {
    const name = Buffer.from(path);
    const longName = name.length < MAX_TAR_NAME_BYTES ? [] : packLongText('L', name);
    if (kind === 'file') return [...longName, ...packContent('0', name, mode, content)];
    const link = encodeTarHeader(name, 0, '2', 0o777, { format: 'gnu', linkTarget: content });
    return [...longName, ...packLongText('K', content), link];
  });
  return Buffer.concat([...blocks, TAR_END_MARKER]);
}

const packLongText = (type: 'L' | 'K', text: Uint8Array): Uint8Array[] =>
  packContent(type, Buffer.from('././@LongLink'), 0o644, Buffer.concat([text, Buffer.alloc(1)]));

const packContent = (type: '0' | 'L' | 'K', name: Buffer, mode: number, content: Uint8Array): Uint8Array[] => [
  encodeTarHeader(name, content.length, type, mode, { format: 'gnu' }),
  content,
  getTarPadding(content.length),
];

/** Returns the regular files and symbolic links. Throws if the archive is truncated. */
export function unpackTar(archive: Buffer): TarEntry[] {
  const entries: TarEntry[] = [];
  let long: Record<string, Buffer> = {};
  for (let offset = 0; ;) {
    const header = archive.subarray(offset, offset + BLOCK_BYTES);
    if (header.length < BLOCK_BYTES) throw new Error('the tar archive is truncated');
    if (header[0] === 0) return entries;
    const size = Number.parseInt(header.toString('latin1', 124, 136), 8);
    if (!(size >= 0)) throw new Error('the tar archive has an invalid header');
    const content = archive.subarray(offset + BLOCK_BYTES, offset + BLOCK_BYTES + size);
    offset += BLOCK_BYTES + Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES;
    const type = header.toString('latin1', 156, 157);
    if (type === 'L' || type === 'K') {
      long[type] = content;
      continue;
    }
    const path = cutAtNul(long['L'] ?? header.subarray(0, MAX_TAR_NAME_BYTES)).toString();
    if (type === '0') entries.push({ path, kind: 'file', content });
    if (type === '2') entries.push({ path, kind: 'link', content: cutAtNul(long['K'] ?? header.subarray(157, 257)) });
    long = {};
  }
}

const cutAtNul = (bytes: Buffer): Buffer => (bytes.includes(0) ? bytes.subarray(0, bytes.indexOf(0)) : bytes);
