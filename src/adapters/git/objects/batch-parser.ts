// Parses the output of `git cat-file --batch`.

/** An oversized object up to this size is read and discarded. Beyond it, restarting git is cheaper. */
const MAX_SKIP_BYTES = 32 * 1024 * 1024;
const MAX_HEADER_LENGTH = 200;

export type BatchResponse =
  | { readonly kind: 'object'; readonly type: string; readonly bytes: Uint8Array }
  | { readonly kind: 'missing' }
  | { readonly kind: 'too-large'; readonly sizeBytes: number };

/** Parses batch responses: `oid SP type SP size LF bytes LF`, or `oid SP missing LF`. */
export class BatchParser {
  readonly #getMaxBytes: () => number;
  readonly #onResponse: (response: BatchResponse) => void;
  readonly #onAbort: () => void;
  #header = '';
  #type = '';
  #parts: Buffer[] = [];
  /** The number of body bytes still expected, including the final LF. It is -1 while a header is being read. */
  #remainingBytes = -1;
  #skipping = false;
  #isAborted = false;

  /** `getMaxBytes` returns the size limit of the next response. */
  constructor(getMaxBytes: () => number, onResponse: (response: BatchResponse) => void, onAbort: () => void) {
    this.#getMaxBytes = getMaxBytes;
    this.#onResponse = onResponse;
    this.#onAbort = onAbort;
  }

  write(chunk: Buffer): void {
    let offset = 0;
    while (offset < chunk.length && !this.#isAborted) {
      offset = this.#remainingBytes < 0 ? this.#readHeader(chunk, offset) : this.#readBody(chunk, offset);
    }
  }

  #readHeader(chunk: Buffer, offset: number): number {
    const end = chunk.indexOf(0x0a, offset);
    this.#header += chunk.toString('latin1', offset, end < 0 ? chunk.length : end);
    if (this.#header.length > MAX_HEADER_LENGTH) {
      this.#abort();
      return chunk.length;
    }
    if (end < 0) return chunk.length;
    this.#parseHeader();
    return end + 1;
  }

  #parseHeader(): void {
    const [, type = '', size = ''] = this.#header.split(' ');
    this.#header = '';
    const maxBytes = this.#getMaxBytes();
    if (type === 'missing') {
      this.#onResponse({ kind: 'missing' });
      return;
    }
    if (!/^\d{1,15}$/.test(size)) {
      this.#abort();
      return;
    }
    const sizeBytes = Number(size);
    this.#type = type;
    this.#remainingBytes = sizeBytes + 1;
    this.#skipping = sizeBytes > maxBytes;
    if (!this.#skipping) return;
    this.#onResponse({ kind: 'too-large', sizeBytes });
    if (sizeBytes > MAX_SKIP_BYTES) this.#abort();
  }

  #readBody(chunk: Buffer, offset: number): number {
    const part = chunk.subarray(offset, offset + this.#remainingBytes);
    this.#remainingBytes -= part.length;
    if (!this.#skipping) this.#parts.push(part);
    if (this.#remainingBytes > 0) return chunk.length;
    this.#remainingBytes = -1;
    if (!this.#skipping) {
      const body = this.#parts.length === 1 ? this.#parts[0]! : Buffer.concat(this.#parts);
      // Copy the bytes, so that a small blob does not keep the pipe's whole chunk in memory.
      const bytes = Uint8Array.prototype.slice.call(body, 0, body.length - 1);
      this.#parts = [];
      this.#onResponse({ kind: 'object', type: this.#type, bytes });
    }
    return offset + part.length;
  }

  #abort(): void {
    this.#isAborted = true;
    this.#parts = [];
    this.#onAbort();
  }
}
