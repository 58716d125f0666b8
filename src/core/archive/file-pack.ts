// Packs project files into plain tar files, so that thousands of them need only a few blobs.
import { hash } from 'node:crypto';
import { Fault, getErrorMessage } from '../fault.ts';
import type { FileRecord } from './manifest.ts';
import { BLOCK_BYTES, hasValidChecksum, parsePaxRecords, readNumberField, readTextField } from './tar-header.ts';
import { encodePaxHeader, encodeTarHeader, getTarPadding, MAX_TAR_NAME_BYTES, TAR_END_MARKER } from './tar-writer.ts';

const MIB = 1024 * 1024;
const AVERAGE_PACK_BYTES = 4 * MIB;
const FULL_PACK_BYTES = 12 * MIB;
/** The size limit of a pack. It leaves room for a pack that is almost full and one more file of the largest size. */
export const MAX_PACK_BYTES = 64 * MIB;

export interface PackedFile {
  readonly path: string;
  readonly mode: FileRecord['mode'];
  /** The content, or the target of a symlink. */
  readonly bytes: Uint8Array;
}

/**
 * Where a pack ends depends on the path and size of its last file, and not on its position. Adding, changing or
 * removing a file therefore changes only the packs around it, and the others share their blobs with earlier archives.
 */
export class FilePacker {
  #parts: Uint8Array[] = [];
  #sizeBytes = 0;

  /** Returns the pack that this file completes, if any. */
  add(file: PackedFile): Buffer | null {
    const parts = encodeEntry(file);
    const entryBytes = parts.reduce((sum, part) => sum + part.length, 0);
    this.#parts.push(...parts);
    this.#sizeBytes += entryBytes;
    const isBoundary =
      Number.parseInt(hash('sha1', file.path).slice(0, 8), 16) / 2 ** 32 < entryBytes / AVERAGE_PACK_BYTES;
    return isBoundary || this.#sizeBytes >= FULL_PACK_BYTES ? this.flush() : null;
  }

  /** Returns the last pack, or null if it would be empty. */
  flush(): Buffer | null {
    if (this.#parts.length === 0) return null;
    const pack = Buffer.concat([...this.#parts, TAR_END_MARKER]);
    this.#parts = [];
    this.#sizeBytes = 0;
    return pack;
  }
}

function encodeEntry({ path, mode, bytes }: PackedFile): readonly Uint8Array[] {
  if (mode === '120000')
    return [encodePaxHeader(path, { path: Buffer.from(path), linkpath: bytes }), encodeTarHeader(path, 0, '2', 0o777)];
  const header = encodeTarHeader(path, bytes.length, '0', mode === '100755' ? 0o755 : 0o644);
  const parts = [header, bytes, getTarPadding(bytes.length)];
  return Buffer.byteLength(path) > MAX_TAR_NAME_BYTES
    ? [encodePaxHeader(path, { path: Buffer.from(path) }), ...parts]
    : parts;
}

/** The contents are views of `pack`. Throws ARCHIVE_INVALID. The caller must check that the paths are safe. */
export function unpackFiles(pack: Buffer): readonly PackedFile[] {
  try {
    return readEntries(pack);
  } catch (error) {
    throw new Fault('ARCHIVE_INVALID', `a pack of project files is malformed: ${getErrorMessage(error)}`, {
      cause: error,
    });
  }
}

function readEntries(pack: Buffer): readonly PackedFile[] {
  const end = pack.length - TAR_END_MARKER.length;
  if (end < 0 || !pack.subarray(end).equals(TAR_END_MARKER)) throw new Error('it has no end marker');
  const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
  const files: PackedFile[] = [];
  let records: ReadonlyMap<string, Buffer> | null = null;
  for (let offset = 0; offset < end;) {
    const header = pack.subarray(offset, offset + BLOCK_BYTES);
    if (!hasValidChecksum(header)) throw new Error('a header has an invalid checksum');
    const sizeBytes = readNumberField(header, 124, 12);
    const bytes = pack.subarray(offset + BLOCK_BYTES, offset + BLOCK_BYTES + sizeBytes);
    offset += BLOCK_BYTES + Math.ceil(sizeBytes / BLOCK_BYTES) * BLOCK_BYTES;
    if (offset > end) throw new Error('an entry is truncated');
    const type = String.fromCharCode(header[156]!);
    if (type === 'x' && records === null) {
      [records] = parsePaxRecords(bytes);
      continue;
    }
    const path = decoder.decode(records?.get('path') ?? readTextField(header, 0, MAX_TAR_NAME_BYTES));
    const target = records?.get('linkpath');
    if (type === '0') files.push({ path, mode: readNumberField(header, 100, 8) & 0o100 ? '100755' : '100644', bytes });
    else if (type === '2' && target) files.push({ path, mode: '120000', bytes: target });
    else throw new Error('an entry is neither a file nor a symlink');
    records = null;
  }
  if (records !== null) throw new Error('an extended header is not followed by an entry');
  return files;
}
