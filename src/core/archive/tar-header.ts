// Parses and validates the fields of ustar, GNU and pax tar headers.
import { isUtf8 } from 'node:buffer';
import { Fault } from '../fault.ts';

export const BLOCK_BYTES = 512;
const SPACE = 0x20;

/** The checksum field itself counts as spaces. */
export function computeTarChecksum(header: Uint8Array): number {
  let sum = 8 * SPACE;
  for (let index = 0; index < 148; index++) sum += header[index]!;
  for (let index = 156; index < BLOCK_BYTES; index++) sum += header[index]!;
  return sum;
}

/** A checksum is always octal. Read as base-256, a damaged one would be reported as a hostile number. */
export const hasValidChecksum = (header: Buffer): boolean =>
  header[148] !== 0x80 && readNumberField(header, 148, 8) === computeTarChecksum(header);

/** Returns a view of `header`. */
export function readTextField(header: Buffer, position: number, length: number): Buffer {
  let end = position;
  while (end < position + length && header[end] !== 0) end++;
  return header.subarray(position, end);
}

export function readUstarName(header: Buffer): Buffer {
  const name = readTextField(header, 0, 100);
  // The old GNU format uses the bytes of the POSIX prefix field for other data.
  if (header.toString('latin1', 257, 263) !== 'ustar\0') return name;
  const prefix = readTextField(header, 345, 155);
  return prefix.length === 0 ? name : Buffer.concat([prefix, Buffer.from('/'), name]);
}

/** Reads a numeric field, which is octal text or, for large values, base-256. */
export function readNumberField(header: Buffer, position: number, length: number): number {
  if (header[position] === 0x80) {
    let value = 0n;
    for (let index = position + 1; index < position + length; index += 1) value = value * 256n + BigInt(header[index]!);
    if (value > BigInt(Number.MAX_SAFE_INTEGER))
      throw hostileTarFault('a number in a tar header is too large', 'TAR_VALUE');
    return Number(value);
  }
  let [start, end, value] = [position, position + length, 0];
  while (end > start && (header[end - 1] === 0 || header[end - 1] === SPACE)) end--;
  while (start < end && header[start] === SPACE) start++;
  for (; start < end; start++) {
    const digit = header[start]! - 0x30;
    if (!(digit >= 0 && digit < 8)) throw corruptTarFault('a tar header has an invalid numeric field', 'TAR_VALUE');
    value = value * 8 + digit;
  }
  return value;
}

export function normalizeMtime(text: string): string {
  const match = /^(-?\d+)(?:\.(\d*?)0*)?$/.exec(text);
  if (match === null) throw corruptTarFault('a tar entry has an invalid modification time', 'TAR_VALUE');
  return match[2] ? `${match[1]}.${match[2]}` : match[1]!;
}

/** Parses `LENGTH KEY=VALUE\n` records. The last value of a key wins, except for the repeated keys of a sparse map. */
export function parsePaxRecords(body: Buffer): [Map<string, Buffer>, readonly (readonly [number, number])[]] {
  const records = new Map<string, Buffer>();
  const sparse: [number, number][] = [];
  let offset: number | null = null;
  for (let position = 0; position < body.length;) {
    const malformedError = () => corruptTarFault('an extended tar header is malformed', 'TAR_VALUE');
    const space = body.indexOf(SPACE, position);
    if (space === -1 || space - position > 10) throw malformedError();
    const digits = body.toString('latin1', position, space);
    const end = position + Number(digits);
    if (!/^[1-9]\d*$/.test(digits) || end > body.length || end <= space + 2 || body[end - 1] !== 0x0a)
      throw malformedError();
    const equals = body.indexOf(0x3d, space);
    if (equals === -1 || equals >= end) throw malformedError();
    const key = body.toString('utf8', space + 1, equals);
    const value = body.subarray(equals + 1, end - 1);
    position = end;
    if (key === 'GNU.sparse.offset') offset = Number(value.toString('latin1'));
    else if (key === 'GNU.sparse.numbytes') {
      if (offset === null) throw malformedError();
      sparse.push([offset, Number(value.toString('latin1'))]);
      offset = null;
    } else records.set(key, value);
  }
  return [records, sparse];
}

export function checkSparse(extents: readonly (readonly [number, number])[], size: number, stored: number): void {
  let until = 0;
  let sum = 0;
  for (const [offset, length] of extents) {
    const isValid = Number.isSafeInteger(offset) && Number.isSafeInteger(length) && offset >= until && length >= 0;
    if (!isValid || offset + length > size)
      throw hostileTarFault('the extents of a sparse tar entry overlap or exceed its size', 'TAR_SPARSE');
    until = offset + length;
    sum += length;
  }
  if (sum !== stored)
    throw hostileTarFault('the extents of a sparse tar entry do not add up to its stored size', 'TAR_SPARSE');
}

export function decodeName(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString('utf8');
  return bytes
    .toString('latin1')
    .replace(/[\u0080-\u00ff]/g, (char) => String.fromCharCode(0xdc00 + char.charCodeAt(0)));
}

export function corruptTarFault(summary: string, rule: string): Fault {
  return new Fault('PAYLOAD_CORRUPT', summary, { data: { rule } });
}

export function hostileTarFault(summary: string, rule: string): Fault {
  return new Fault('PAYLOAD_HOSTILE', summary, { data: { rule } });
}
