// Reads the SSH wire encoding (RFC 4251, section 5), and rejects truncated, trailing or non-canonical data.

import { quote, Refusal } from '../signature/refusal.ts';
import type { RefusalCode } from '../signature/signature-reasons.ts';

export class SshWire {
  readonly #bytes: Buffer;
  readonly #code: RefusalCode;
  #offset = 0;

  /** `code` is the refusal code to throw for malformed data. */
  constructor(bytes: Buffer, code: RefusalCode) {
    this.#bytes = bytes;
    this.#code = code;
  }

  /** Bytes read so far. */
  get offset(): number {
    return this.#offset;
  }

  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  bytes(length: number): Buffer {
    if (length > this.#bytes.length - this.#offset) throw new Refusal(this.#code, 'truncated');
    const taken = this.#bytes.subarray(this.#offset, this.#offset + length);
    this.#offset += length;
    return taken;
  }

  uint8(): number {
    return this.bytes(1)[0]!;
  }

  uint32(): number {
    return this.bytes(4).readUInt32BE();
  }

  uint64(): bigint {
    return this.bytes(8).readBigUInt64BE();
  }

  string(): Buffer {
    return this.bytes(this.uint32());
  }

  /** A string that must be printable ASCII: names of types and algorithms. */
  name(): string {
    const text = this.string().toString('latin1');
    if (!/^[!-~]*$/.test(text)) throw new Refusal(this.#code, `invalid name ${quote(text)}`);
    return text;
  }

  /** Reads a canonical positive mpint and returns its big-endian magnitude without leading zeros. */
  positiveInteger(): Buffer {
    const bytes = this.string();
    const first = bytes[0];
    if (first === undefined) throw new Refusal(this.#code, 'integer is zero');
    if (first >= 0x80) throw new Refusal(this.#code, 'integer is negative');
    if (first !== 0) return bytes;
    if ((bytes[1] ?? 0) < 0x80) throw new Refusal(this.#code, 'integer has redundant leading zeros');
    return bytes.subarray(1);
  }

  end(structure: string): void {
    if (!this.isAtEnd) throw new Refusal(this.#code, `${this.#bytes.length - this.#offset} bytes after ${structure}`);
  }
}

/** Encodes a value as a length-prefixed SSH `string`. */
export function sshString(value: Uint8Array | string): Buffer {
  const bytes = typeof value === 'string' ? Buffer.from(value) : value;
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
}
