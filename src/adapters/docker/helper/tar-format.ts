// Packs and unpacks the small tar archives, in GNU format, that carry files to and from helper containers.

const BLOCK = 512;
const NAME_BYTES = 100;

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
    const longName = name.length < NAME_BYTES ? [] : packLongText('L', name);
    if (kind === 'file') return [...longName, ...packMember('0', name, mode, content)];
    return [...longName, ...packLongText('K', content), ...packMember('2', name, 0o777, Buffer.alloc(0), content)];
  });
  return Buffer.concat([...blocks, Buffer.alloc(2 * BLOCK)]);
}

const packLongText = (type: string, text: Uint8Array): Uint8Array[] =>
  packMember(type, Buffer.from('././@LongLink'), 0o644, Buffer.concat([text, Buffer.alloc(1)]));

function packMember(type: string, name: Buffer, mode: number, content: Uint8Array, target?: Uint8Array): Uint8Array[] {
  const header = Buffer.alloc(BLOCK);
  const writeOctal = (value: number, offset: number, width: number): number =>
    header.write(value.toString(8).padStart(width - 1, '0'), offset, 'latin1');
  header.set(name.subarray(0, NAME_BYTES));
  writeOctal(mode, 100, 8);
  writeOctal(0, 108, 8);
  writeOctal(0, 116, 8);
  writeOctal(content.length, 124, 12);
  writeOctal(0, 136, 12);
  header.write(`        ${type}`, 148, 'latin1');
  if (target) header.set(target.subarray(0, NAME_BYTES), 157);
  header.write('ustar  \0', 257, 'latin1');
  const sum = header.reduce((total, byte) => total + byte, 0);
  header.write(`${sum.toString(8).padStart(6, '0')}\0 `, 148, 'latin1');
  return [header, content, Buffer.alloc(-content.length & (BLOCK - 1))];
}

/** Returns the regular files and symbolic links. Throws if the archive is truncated. */
export function unpackTar(archive: Buffer): TarEntry[] {
  const entries: TarEntry[] = [];
  let long: Record<string, Buffer> = {};
  for (let offset = 0; ; ) {
    const header = archive.subarray(offset, offset + BLOCK);
    if (header.length < BLOCK) throw new Error('the tar archive is truncated');
    if (header[0] === 0) return entries;
    const size = Number.parseInt(header.toString('latin1', 124, 136), 8);
    if (!(size >= 0)) throw new Error('the tar archive has an invalid header');
    const content = archive.subarray(offset + BLOCK, offset + BLOCK + size);
    offset += BLOCK + Math.ceil(size / BLOCK) * BLOCK;
    const type = header.toString('latin1', 156, 157);
    if (type === 'L' || type === 'K') {
      long[type] = content;
      continue;
    }
    const path = cutAtNul(long['L'] ?? header.subarray(0, NAME_BYTES)).toString();
    if (type === '0') entries.push({ path, kind: 'file', content });
    if (type === '2') entries.push({ path, kind: 'link', content: cutAtNul(long['K'] ?? header.subarray(157, 257)) });
    long = {};
  }
}

const cutAtNul = (bytes: Buffer): Buffer => (bytes.includes(0) ? bytes.subarray(0, bytes.indexOf(0)) : bytes);
