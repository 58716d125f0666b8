// Splits the engine's plain and multiplexed output streams into lines, using bounded memory.
import type { LogLine } from '../../../ports/container-engine.ts';

export const MAX_LOG_LINE_BYTES = 64 * 1024;

/** Splits bytes at line feeds. A line that exceeds the limit is truncated. */
export class BoundedLineSplitter {
  readonly #maxBytes: number;
  #parts: Buffer[] = [];
  #size = 0;
  #isTruncated = false;

  constructor(maxBytes = MAX_LOG_LINE_BYTES) {
    this.#maxBytes = maxBytes;
  }

  push(chunk: Buffer): { readonly text: string; readonly truncated: boolean }[] {
    const lines: { text: string; truncated: boolean }[] = [];
    let from = 0;
    for (;;) {
      const end = chunk.indexOf(0x0a, from);
      this.#append(end < 0 ? chunk.subarray(from) : chunk.subarray(from, end));
      if (end < 0) return lines;
      lines.push(this.#takeLine());
      from = end + 1;
    }
  }

  /** Returns the final line if it had no line feed. */
  flush(): { readonly text: string; readonly truncated: boolean }[] {
    return this.#size === 0 && !this.#isTruncated ? [] : [this.#takeLine()];
  }

  #append(bytes: Buffer): void {
    const freeBytes = this.#maxBytes - this.#size;
    if (bytes.length > freeBytes) this.#isTruncated = true;
    if (freeBytes <= 0 || bytes.length === 0) return;
    const kept = bytes.subarray(0, freeBytes);
    this.#parts.push(kept);
    this.#size += kept.length;
  }

  #takeLine(): { text: string; truncated: boolean } {
    const text = Buffer.concat(this.#parts).toString('utf8').replace(/\r$/, '');
    const line = { text, truncated: this.#isTruncated };
    this.#parts = [];
    this.#size = 0;
    this.#isTruncated = false;
    return line;
  }
}

/** Demultiplexes stdout and stderr. A frame is a stream byte, three zero bytes, a four-byte length and the payload. */
export class FrameReader {
  readonly #splitters = { stdout: new BoundedLineSplitter(), stderr: new BoundedLineSplitter() };
  #header = Buffer.alloc(0);
  #stream: LogLine['stream'] = 'stdout';
  #remainingBytes = 0;
  readonly #onBytes: Record<LogLine['stream'], ((bytes: Buffer) => void) | undefined>;

  /** The bytes of a stream that has a listener go to that listener, and are not split into lines. */
  constructor(stdout?: (bytes: Buffer) => void, stderr?: (bytes: Buffer) => void) {
    this.#onBytes = { stdout, stderr };
  }

  push(chunk: Buffer): LogLine[] {
    const lines: LogLine[] = [];
    let rest = chunk;
    while (rest.length > 0) {
      if (this.#remainingBytes > 0) {
        const part = rest.subarray(0, this.#remainingBytes);
        this.#remainingBytes -= part.length;
        rest = rest.subarray(part.length);
        const onBytes = this.#onBytes[this.#stream];
        if (onBytes) onBytes(part);
        else
          for (const { text } of this.#splitters[this.#stream].push(part)) lines.push({ stream: this.#stream, text });
        continue;
      }
      const missing = 8 - this.#header.length;
      this.#header = Buffer.concat([this.#header, rest.subarray(0, missing)]);
      rest = rest.subarray(missing);
      if (this.#header.length < 8) continue;
      this.#stream = this.#header[0] === 2 ? 'stderr' : 'stdout';
      this.#remainingBytes = this.#header.readUInt32BE(4);
      this.#header = Buffer.alloc(0);
    }
    return lines;
  }

  flush(): LogLine[] {
    return (['stdout', 'stderr'] as const).flatMap((stream) =>
      this.#splitters[stream].flush().map(({ text }) => ({ stream, text })),
    );
  }
}

/** Reads the output of a container with a TTY, which is a single stream without frames. */
export class TtyReader {
  readonly #splitter = new BoundedLineSplitter();

  push(chunk: Buffer): LogLine[] {
    return this.#splitter.push(chunk).map(({ text }) => ({ stream: 'stdout', text }));
  }

  flush(): LogLine[] {
    return this.#splitter.flush().map(({ text }) => ({ stream: 'stdout', text }));
  }
}
