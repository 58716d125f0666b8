// Measures the tar stream of a payload, and rejects unsafe entries and excess data.
import { createHash } from 'node:crypto';
import { type TarEntry, TarListing, type TarSummary } from '../../core/archive/tar-listing.ts';
import { ENTRY_LIMITS, EntryValidator } from '../../core/archive/validate-entries.ts';
import { Fault } from '../../core/fault.ts';
import type { PayloadSource, WritePayloadOptions } from '../../ports/payloads.ts';
import { collectBuffers } from '../process/collect-buffers.ts';
import { decompressZstd, payloadTooLargeFault } from './zstd-stream.ts';

/** Returns the uncompressed tar, limited to the size that the manifest records. */
export function decodeBlob(
  blob: AsyncIterable<Uint8Array>,
  { format = 'tar+zstd', plainBytes }: WritePayloadOptions['expected'],
): AsyncIterable<Buffer> {
  return format === 'tar' || format === 'raw' ? limitSize(blob, plainBytes) : decompressZstd(blob, plainBytes);
}

async function* limitSize(plain: AsyncIterable<Uint8Array>, maxBytes: number): AsyncGenerator<Buffer> {
  let sizeBytes = 0;
  for await (const chunk of plain) {
    sizeBytes += chunk.length;
    if (sizeBytes > maxBytes) throw payloadTooLargeFault(maxBytes);
    yield Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
  }
}

/** Computes the digest, size and listing of an uncompressed tar stream. */
export class TarMeter {
  readonly #listing: TarListing;
  readonly #hash = createHash('sha256');
  #sizeBytes = 0;

  constructor(options: ConstructorParameters<typeof TarListing>[0]) {
    this.#listing = new TarListing(options);
  }

  /** Yields each chunk only after the listing has accepted it. */
  async *through(plain: AsyncIterable<Buffer>, onBytes?: (doneBytes: number) => void): AsyncGenerator<Buffer> {
    for await (const chunk of plain) {
      this.#listing.write(chunk);
      this.#hash.update(chunk);
      this.#sizeBytes += chunk.length;
      collectBuffers(chunk.length);
      onBytes?.(this.#sizeBytes);
      yield chunk;
    }
  }

  end(): { summary: TarSummary; plainDigest: string; plainBytes: number } {
    return { summary: this.#listing.end(), plainDigest: this.#hash.digest('hex'), plainBytes: this.#sizeBytes };
  }
}

/**
 * Returns a check that throws PAYLOAD_HOSTILE for an unsafe tar entry. A symlink may point anywhere, because extraction
 * never follows one.
 */
export function createEntryValidator(): (entry: TarEntry) => void {
  const check = new EntryValidator(ENTRY_LIMITS);
  return (entry) => {
    const violation = check.add(entry);
    if (violation === null) return;
    throw new Fault('PAYLOAD_HOSTILE', `the archive contains an unsafe entry: ${violation.summary}`, {
      data: { rule: violation.code, path: violation.path },
    });
  };
}

/** Fails the backup on an entry that a restore would reject, instead of producing an unusable archive. */
export function createBackupValidator(source: PayloadSource): (entry: TarEntry) => void {
  const check = new EntryValidator(ENTRY_LIMITS);
  const sourceName = source.kind === 'volume' ? `the volume ${source.name}` : source.path;
  return (entry) => {
    const violation = check.addAlone(entry);
    if (violation === null) return;
    throw new Fault(
      'PAYLOAD_FAILED',
      `cannot back up ${sourceName}: ${violation.summary}, which cannot be restored; add it to \`backup.exclude\` of the stack`,
      { data: { path: violation.path } },
    );
  };
}
