// Encodes the tar headers that Windlass writes itself. Times are zero, so that the output is deterministic.
import { BLOCK_BYTES, computeTarChecksum } from './tar-header.ts';

export const MAX_TAR_NAME_BYTES = 100;

/** A regular file, a symlink, a folder, or for the next entry its pax records, GNU long name or GNU long target. */
type HeaderType = '0' | '2' | '5' | 'x' | 'L' | 'K';

interface HeaderOptions {
  /** The owner is root by default. An ID must fit into seven octal digits. */
  readonly uid?: number;
  readonly gid?: number;
  /** The folder that precedes the name, in at most 155 bytes. The GNU format has no such field. */
  readonly prefix?: string;
  readonly linkTarget?: Uint8Array;
  readonly format?: 'ustar' | 'gnu';
}

/** A longer name is cut off, and a size must fit into 11 octal digits. `encodePaxHeader` lifts both limits. */
export function encodeTarHeader(
  name: string | Uint8Array,
  sizeBytes: number,
  type: HeaderType,
  mode = 0o644,
  { uid = 0, gid = 0, prefix = '', linkTarget, format = 'ustar' }: HeaderOptions = {},
): Buffer {
  // `allocUnsafe` takes a small buffer from Node's shared pool, which `Buffer.alloc` does not.
  const header = Buffer.allocUnsafe(BLOCK_BYTES).fill(0);
  const writeOctal = (value: number, offset: number, width: number): number =>
    header.write(value.toString(8).padStart(width - 1, '0'), offset, width, 'latin1');
  if (typeof name === 'string') header.write(name, 0, MAX_TAR_NAME_BYTES);
  else header.set(name.subarray(0, MAX_TAR_NAME_BYTES));
  writeOctal(mode, 100, 8);
  writeOctal(uid, 108, 8);
  writeOctal(gid, 116, 8);
  writeOctal(sizeBytes, 124, 12);
  writeOctal(0, 136, 12);
  header[156] = type.charCodeAt(0);
  if (linkTarget) header.set(linkTarget.subarray(0, MAX_TAR_NAME_BYTES), 157);
  if (format === 'gnu') header.write('ustar  \0', 257, 'latin1');
  else {
    header.write('ustar\x0000', 257, 'latin1');
    for (const deviceField of [329, 337]) writeOctal(0, deviceField, 8);
    header.write(prefix, 345, 155);
  }
  writeOctal(computeTarChecksum(header), 148, 7);
  header[155] = 0x20;
  return header;
}

/** Encodes the extended header that precedes the entry `name`. */
export function encodePaxHeader(name: string, records: Readonly<Record<string, Uint8Array>>): Buffer {
  const body = Buffer.concat(Object.entries(records).flatMap(([key, value]) => encodePaxRecord(key, value)));
  return Buffer.concat([encodeTarHeader(`pax/${name}`, body.length, 'x'), body, getTarPadding(body.length)]);
}

/** Formats `LENGTH KEY=VALUE\n`, where LENGTH includes its own digits. */
function encodePaxRecord(key: string, value: Uint8Array): readonly Uint8Array[] {
  const restBytes = ` ${key}=\n`.length + value.length;
  let length = restBytes + 1;
  while (String(length).length + restBytes !== length) length = String(length).length + restBytes;
  return [Buffer.from(`${length} ${key}=`), value, Buffer.from('\n')];
}

const ZERO_BLOCK = Buffer.alloc(BLOCK_BYTES);

/** The zeros that fill the last block of an entry's content. */
export const getTarPadding = (sizeBytes: number): Buffer =>
  ZERO_BLOCK.subarray(0, (BLOCK_BYTES - (sizeBytes % BLOCK_BYTES)) % BLOCK_BYTES);

export const TAR_END_MARKER: Buffer = Buffer.alloc(2 * BLOCK_BYTES);
