// Encodes the tar headers that Windlass writes itself. Owners and times are zero, so that the output is deterministic.
import { BLOCK_BYTES } from './tar-header.ts';

export const MAX_TAR_NAME_BYTES = 100;

/** A regular file, a symlink, or the pax records of the next entry. */
type HeaderType = '0' | '2' | 'x';

const writeOctal = (header: Buffer, value: number, offset: number, width: number): number =>
  header.write(value.toString(8).padStart(width - 1, '0'), offset, 'latin1');

const TEMPLATE = Buffer.alloc(BLOCK_BYTES);
for (const offset of [108, 116, 329, 337]) writeOctal(TEMPLATE, 0, offset, 8);
writeOctal(TEMPLATE, 0, 136, 12);
TEMPLATE.write('ustar\x0000', 257, 'latin1');

/** A longer name is cut off, and a size must fit into 11 octal digits. `encodePaxHeader` lifts both limits. */
export function encodeTarHeader(name: string, sizeBytes: number, type: HeaderType, mode = 0o644): Buffer {
  const header = Buffer.from(TEMPLATE);
  header.write(name, 0, MAX_TAR_NAME_BYTES);
  writeOctal(header, mode, 100, 8);
  writeOctal(header, sizeBytes, 124, 12);
  header[156] = type.charCodeAt(0);
  writeOctal(header, computeTarChecksum(header), 148, 7);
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

/** The checksum field itself counts as spaces. */
export function computeTarChecksum(header: Uint8Array): number {
  let sum = 8 * 0x20;
  for (let index = 0; index < 148; index++) sum += header[index]!;
  for (let index = 156; index < BLOCK_BYTES; index++) sum += header[index]!;
  return sum;
}
