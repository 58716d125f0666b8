// Checks that a pack is safe to hand to isomorphic-git, which has no limits on decompression or delta chains.
import { inflateSync } from 'node:zlib';

/** A version 2 index has a header and a fan-out table, followed by the tables of IDs, checksums and offsets. */
const INDEX_HEADER_BYTES = 8 + 256 * 4;
const OFFSET_DELTA = 6;
const REF_DELTA = 7;
/** Git creates no delta chains longer than this, so a longer one is a cycle. */
const MAX_DELTA_DEPTH = 4_095;
/**
 * The fixed cost of each object in the memory budget. It limits the number of objects, and so the time spent on indexes
 * and on this check.
 */
const BYTES_PER_OBJECT = 4_096;

/**
 * Counts the memory that packs will take once they are expanded. All methods throw when that exceeds `maxBytes`, or
 * when the data is malformed.
 */
export class PackBudget {
  #remainingBytes: number;

  constructor(maxBytes: number) {
    this.#remainingBytes = maxBytes;
  }

  chargeIndex(index: Buffer): void {
    this.#charge(index.length + countObjects(index) * BYTES_PER_OBJECT);
  }

  /** Charges the expanded size of every object, because isomorphic-git may end up caching all of them. */
  chargePack(pack: Buffer, index: Buffer): void {
    this.#charge(pack.length);
    const offsets = readOffsets(index);
    const bases = new Map<number, number | null>();
    for (const offset of offsets.values()) bases.set(offset, this.#chargeEntry(pack, offset, offsets));
    for (const offset of bases.keys()) {
      let depth = 0;
      for (let base = bases.get(offset); base !== null; base = bases.get(base))
        if (base === undefined || ++depth > MAX_DELTA_DEPTH) throw new Error('the pack has a broken delta chain');
    }
  }

  /** Returns the offset of the entry's delta base, or null if it is not a delta. */
  #chargeEntry(pack: Buffer, offset: number, offsets: ReadonlyMap<string, number>): number | null {
    const type = (pack.readUInt8(offset) >> 4) & 7;
    let start = offset + readVarint(pack, offset).length;
    let base: number | null = null;
    if (type === OFFSET_DELTA) {
      const digits = readVarint(pack, start);
      base = offset - digits.reduce((distance, digit) => (distance + 1) * 128 + digit);
      start += digits.length;
    } else if (type === REF_DELTA) {
      base = offsets.get(pack.toString('hex', start, start + 20)) ?? -1;
      start += 20;
    }
    // Declared sizes can be false, so the actual ones are measured.
    const data = inflateSync(pack.subarray(start), { maxOutputLength: this.#remainingBytes + 1, chunkSize: 2_048 });
    this.#charge(data.length);
    if (base !== null) {
      // A delta starts with the sizes of its base and its result. isomorphic-git verifies them before it allocates.
      const resultSize = readVarint(data, readVarint(data, 0).length);
      this.#charge(resultSize.reduceRight((size, digit) => size * 128 + digit));
    }
    return base;
  }

  #charge(bytes: number): void {
    this.#remainingBytes -= bytes;
    if (this.#remainingBytes < 0) throw new Error('the packs are too large to read in memory');
  }
}

const countObjects = (index: Buffer): number => index.readUInt32BE(INDEX_HEADER_BYTES - 4);

function readOffsets(index: Buffer): ReadonlyMap<string, number> {
  const count = countObjects(index);
  const offsets = new Map<string, number>();
  for (let row = 0; row < count; row += 1) {
    const idStart = INDEX_HEADER_BYTES + row * 20;
    const offset = index.readUInt32BE(INDEX_HEADER_BYTES + count * 24 + row * 4);
    if (offset === 0) throw new Error('the pack index has an invalid offset');
    offsets.set(index.toString('hex', idStart, idStart + 20), offset);
  }
  return offsets;
}

/** Returns the seven-bit digits of a variable-length integer. */
function readVarint(bytes: Buffer, start: number): readonly number[] {
  const digits: number[] = [];
  while (digits.length < 8) {
    const byte = bytes.readUInt8(start + digits.length);
    digits.push(byte & 0x7f);
    if (byte < 0x80) return digits;
  }
  throw new Error('the pack has an invalid size field');
}
