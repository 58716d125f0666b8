// Streams the outer tar of a .bak or .bkg file. It contains only regular files with names that Windlass chooses, and
// the reader rejects anything that the writer would not produce. The content of blobs is not inspected.
import { computeTarChecksum } from '../../core/archive/tar-header.ts';
import { encodePaxHeader, encodeTarHeader } from '../../core/archive/tar-writer.ts';
import { Fault } from '../../core/fault.ts';

const BLOCK = 512;
/** The largest size that fits the header's 11 octal digits. Larger sizes need a pax record. */
const MAX_OCTAL = 0o77777777777;
/** A tar ends with two zero blocks and may be padded to a record of 20 blocks. */
const MAX_PADDING = 40 * BLOCK;
const MAX_PAX_BYTES = 1_024;
const SAFE_NAME = /^[a-z0-9][a-z0-9./-]{0,99}$/;

export interface EnvelopeFile {
  readonly name: string;
  readonly sizeBytes: number;
  readonly content: AsyncIterable<Uint8Array>;
}

/** The output is deterministic. Throws ARCHIVE_DAMAGED if a file's content does not have its declared size. */
export async function* writeEnvelope(files: AsyncIterable<EnvelopeFile>): AsyncGenerator<Uint8Array> {
  for await (const { name, sizeBytes, content } of files) {
    if (!SAFE_NAME.test(name)) throw new Error(`invalid file name for an archive export: ${name}`);
    yield encodeFileHeader(name, sizeBytes);
    let written = 0;
    for await (const chunk of content) {
      written += chunk.length;
      if (written > sizeBytes) break;
      yield chunk;
    }
    if (written !== sizeBytes)
      throw new Fault('ARCHIVE_DAMAGED', `${name} does not have the expected size of ${sizeBytes} bytes`, {
        data: { name },
      });
    if (sizeBytes % BLOCK !== 0) yield Buffer.alloc(BLOCK - (sizeBytes % BLOCK));
  }
  yield Buffer.alloc(2 * BLOCK);
}

function encodeFileHeader(name: string, sizeBytes: number): Uint8Array {
  if (sizeBytes <= MAX_OCTAL) return encodeTarHeader(name, sizeBytes, '0');
  // A reader without pax support sees size zero and fails at the next block, instead of skipping to a wrong offset.
  return Buffer.concat([
    encodePaxHeader(name, { size: Buffer.from(String(sizeBytes)) }),
    encodeTarHeader(name, 0, '0'),
  ]);
}

/**
 * Yields the files in order. The caller must read each file to its end before requesting the next. Throws
 * ARCHIVE_INVALID for truncated or non-tar input, and ARCHIVE_HOSTILE for anything that `writeEnvelope` never produces.
 */
export async function* readEnvelope(
  source: AsyncIterable<Uint8Array>,
): AsyncGenerator<EnvelopeFile & { readonly offset: number }> {
  const reader = new ChunkReader(source);
  const seen = new Set<string>();
  try {
    for (;;) {
      const header = await reader.readBytes(BLOCK);
      if (isZero(header)) break;
      const file = await readFileHeader(header, reader);
      if (seen.has(file.name)) throw hostileArchiveFault(`contains ${file.name} twice`);
      seen.add(file.name);
      let isRead = false;
      yield {
        name: file.name,
        sizeBytes: file.sizeBytes,
        offset: reader.position,
        content: (async function* () {
          yield* reader.streamBytes(file.sizeBytes);
          isRead = true;
        })(),
      };
      if (!isRead) throw new Error(`the content of ${file.name} was not read`);
      const padding = (BLOCK - (file.sizeBytes % BLOCK)) % BLOCK;
      if (!isZero(await reader.readBytes(padding)))
        throw hostileArchiveFault('contains unexpected data between its files');
    }
    if (!isZero(await reader.readBytes(BLOCK)))
      throw new Fault('ARCHIVE_INVALID', 'the archive has no valid end marker');
    let padding = 0;
    for (let chunk = await reader.readChunk(); chunk !== null; chunk = await reader.readChunk()) {
      padding += chunk.length;
      if (padding > MAX_PADDING || !isZero(chunk))
        throw hostileArchiveFault('contains unexpected data after its end marker');
    }
  } finally {
    await reader.close();
  }
}

async function readFileHeader(
  header: Uint8Array,
  reader: ChunkReader,
): Promise<{ readonly name: string; readonly sizeBytes: number }> {
  const { name, sizeBytes, type } = parseHeader(header);
  if (type === '0') return { name, sizeBytes };
  if (sizeBytes === 0 || sizeBytes > MAX_PAX_BYTES) throw hostileArchiveFault('has an empty or oversized pax header');
  const record = Buffer.from(await reader.readBytes(sizeBytes)).toString('latin1');
  if (!isZero(await reader.readBytes((BLOCK - (sizeBytes % BLOCK)) % BLOCK)))
    throw hostileArchiveFault('contains unexpected data between its files');
  const match = /^([0-9]{1,4}) size=([1-9][0-9]{0,15})\n$/.exec(record);
  const paxSize = Number(match?.[2]);
  if (!match || Number(match[1]) !== record.length || !Number.isSafeInteger(paxSize) || paxSize <= MAX_OCTAL)
    throw hostileArchiveFault('has an unsupported pax header');
  const next = parseHeader(await reader.readBytes(BLOCK));
  if (next.type !== '0' || next.sizeBytes !== 0)
    throw hostileArchiveFault('has an unexpected entry after a pax header');
  return { name: next.name, sizeBytes: paxSize };
}

function parseHeader(bytes: Uint8Array): {
  readonly name: string;
  readonly sizeBytes: number;
  readonly type: '0' | 'x';
} {
  const header = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const text = (from: number, to: number) => header.toString('latin1', from, to);
  if (text(257, 263) !== 'ustar\0')
    throw new Fault(
      'ARCHIVE_INVALID',
      'not a complete Windlass archive; only files from `windlass backups export` can be imported',
    );
  const sum = /^([0-7]{6})\0 $/.exec(text(148, 156));
  if (!sum || Number.parseInt(sum[1]!, 8) !== computeTarChecksum(header))
    throw new Fault('ARCHIVE_INVALID', 'the archive is damaged: a tar header has a wrong checksum');
  const type = text(156, 157);
  const quotedName = JSON.stringify(text(0, 100).replace(/\0+$/, '')).slice(0, 120);
  if (type !== '0' && type !== 'x') throw hostileArchiveFault(`contains ${quotedName}, which is not a regular file`);
  const name = /^([^\0]+)\0*$/.exec(text(0, 100))?.[1] ?? '';
  if (!SAFE_NAME.test(name)) throw hostileArchiveFault(`contains a file with an invalid name: ${quotedName}`);
  const size = /^([0-7]{11})\0$/.exec(text(124, 136));
  if (!size) throw hostileArchiveFault(`contains ${quotedName} with an invalid size`);
  if (text(157, 257) !== '\0'.repeat(100) || text(345, 500) !== '\0'.repeat(155))
    throw hostileArchiveFault(`contains ${quotedName} with a link target or path prefix`);
  return { name, sizeBytes: Number.parseInt(size[1]!, 8), type };
}

const isZero = (bytes: Uint8Array): boolean => bytes.every((byte) => byte === 0);

export const hostileArchiveFault = (problem: string): Fault => new Fault('ARCHIVE_HOSTILE', `the archive ${problem}`);

/** Splits a stream of chunks at given lengths without copying file content. */
class ChunkReader {
  readonly #iterator: AsyncIterator<Uint8Array>;
  #rest: Uint8Array = new Uint8Array(0);
  #isDone = false;
  /** How many bytes `streamBytes` has passed on. */
  position = 0;

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#iterator = source[Symbol.asyncIterator]();
  }

  /** Returns the next non-empty chunk, or null at the end of the stream. */
  async readChunk(): Promise<Uint8Array | null> {
    for (;;) {
      const rest = this.#rest;
      if (rest.length > 0) {
        this.#rest = new Uint8Array(0);
        return rest;
      }
      if (this.#isDone) return null;
      const step = await this.#iterator.next();
      if (step.done) this.#isDone = true;
      else this.#rest = step.value;
    }
  }

  async *streamBytes(length: number): AsyncGenerator<Uint8Array> {
    for (let remaining = length; remaining > 0;) {
      const chunk = await this.readChunk();
      if (chunk === null) throw new Fault('ARCHIVE_INVALID', 'the archive is truncated');
      const taken = chunk.subarray(0, remaining);
      this.#rest = chunk.subarray(taken.length);
      remaining -= taken.length;
      this.position += taken.length;
      yield taken;
    }
  }

  /** Buffers `length` bytes in memory, so it is meant for headers and padding only. */
  async readBytes(length: number): Promise<Uint8Array> {
    const parts = await Array.fromAsync(this.streamBytes(length));
    return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
  }

  async close(): Promise<void> {
    if (!this.#isDone) await this.#iterator.return?.();
    this.#isDone = true;
  }
}
