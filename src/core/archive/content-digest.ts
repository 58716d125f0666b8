// Computes the content digest of one tar entry, independent of how its holes are stored.

export interface ContentHash {
  update(data: Uint8Array | string): unknown;
  digest(encoding: 'hex'): string;
}

/** Hashes a file's non-zero blocks and their offsets, so that sparse and non-sparse copies have the same digest. */
export class ContentDigest {
  static readonly #size = 4096;
  static readonly #zeros = Buffer.alloc(ContentDigest.#size);
  readonly #hash: ContentHash;
  readonly #extents: readonly (readonly [number, number])[];
  readonly #fileSize: number;
  readonly #block = Buffer.allocUnsafe(ContentDigest.#size);
  #filled = 0;
  #offset = 0;
  #hashedUntil = 0;
  #extentIndex = 0;
  #extentLeft: number;

  constructor(size: number, sparse: readonly (readonly [number, number])[] | null, hash: ContentHash) {
    this.#hash = hash;
    this.#fileSize = size;
    this.#extents = sparse ?? [[0, size]];
    this.#extentLeft = this.#extents[0]?.[1] ?? 0;
    this.#skipHole(this.#extents[0]?.[0] ?? size);
  }

  data(bytes: Buffer): void {
    let rest = bytes;
    while (rest.length > 0) {
      while (this.#extentLeft === 0) this.#nextExtent();
      const count = Math.min(this.#extentLeft, rest.length);
      this.#addBytes(rest.subarray(0, count));
      this.#extentLeft -= count;
      rest = rest.subarray(count);
    }
  }

  end(): string {
    while (this.#extentIndex < this.#extents.length) this.#nextExtent();
    this.#skipHole(this.#fileSize - this.#offset);
    if (this.#filled > 0) this.#hashBlock(this.#block.subarray(0, this.#filled), this.#offset - this.#filled);
    return this.#hash.digest('hex');
  }

  #nextExtent(): void {
    this.#extentIndex += 1;
    const next = this.#extents[this.#extentIndex];
    this.#skipHole((next?.[0] ?? this.#fileSize) - this.#offset);
    this.#extentLeft = next?.[1] ?? 0;
  }

  #skipHole(length: number): void {
    if (length <= 0) return;
    const size = ContentDigest.#size;
    if (this.#filled > 0) {
      const count = Math.min(length, size - this.#filled);
      this.#addBytes(ContentDigest.#zeros.subarray(0, count));
      this.#skipHole(length - count);
      return;
    }
    const tail = length % size;
    this.#offset += length - tail;
    if (tail > 0) this.#addBytes(ContentDigest.#zeros.subarray(0, tail));
  }

  #addBytes(bytes: Buffer): void {
    const size = ContentDigest.#size;
    let position = 0;
    if (this.#filled > 0) {
      position = Math.min(size - this.#filled, bytes.length);
      bytes.copy(this.#block, this.#filled, 0, position);
      this.#filled += position;
      this.#offset += position;
      if (this.#filled < size) return;
      this.#filled = 0;
      this.#hashBlock(this.#block, this.#offset - size);
    }
    // Hash consecutive non-zero blocks in one update.
    let runFrom = position;
    for (; position + size <= bytes.length; position += size) {
      if (bytes[position] === 0 && bytes.subarray(position, position + size).equals(ContentDigest.#zeros)) {
        this.#hashRun(bytes.subarray(runFrom, position), this.#offset - (position - runFrom));
        runFrom = position + size;
      }
      this.#offset += size;
    }
    this.#hashRun(bytes.subarray(runFrom, position), this.#offset - (position - runFrom));
    this.#filled = bytes.copy(this.#block, 0, position);
    this.#offset += this.#filled;
  }

  #hashBlock(block: Buffer, from: number): void {
    if (!block.equals(ContentDigest.#zeros.subarray(0, block.length))) this.#hashRun(block, from);
  }

  #hashRun(bytes: Buffer, from: number): void {
    if (bytes.length === 0) return;
    if (from !== this.#hashedUntil) this.#hash.update(`\n@${from}\n`);
    this.#hash.update(bytes);
    this.#hashedUntil = from + bytes.length;
  }
}
