// Compares the tar that was written somewhere with the tar that is read back from there.
import { createCipheriv, generateKeySync } from 'node:crypto';
import type { ContentHash } from '../../core/archive/content-digest.ts';
import { TarListing, type TarListingOptions, type TarSummary } from '../../core/archive/tar-listing.ts';
import { collectBuffers } from '../process/collect-buffers.ts';
import type { PayloadTransport } from './transports/transport.ts';

const KEY = generateKeySync('aes', { length: 128 });
const NONCE = Buffer.alloc(12);

/**
 * Creates a checksum with GMAC, which is about ten times as fast as SHA-256. Nobody can construct two inputs with the
 * same checksum, as long as the key and the checksums stay secret. So they must never be stored, logged or put into an
 * error.
 */
function createChecksum(): ContentHash {
  const gmac = createCipheriv('aes-128-gcm', KEY, NONCE);
  return {
    update: (data) => gmac.setAAD(typeof data === 'string' ? Buffer.from(data) : data),
    digest() {
      gmac.final();
      return gmac.getAuthTag().toString('hex');
    },
  };
}

/** Summarises the contents of a tar. Its checksums use a random key, so it can be compared only within this process. */
export interface TarFingerprint {
  readonly summary: TarSummary;
  readonly sizeBytes: number;
}

export class TarFingerprinter {
  readonly #listing: TarListing;
  #sizeBytes = 0;

  constructor(options: Pick<TarListingOptions, 'onEntry'> = {}) {
    this.#listing = new TarListing({ ...options, fingerprint: true, createContentHash: createChecksum });
  }

  /** Yields each chunk only after the listing has accepted it. */
  async *through(tar: AsyncIterable<Buffer>, onBytes?: (doneBytes: number) => void): AsyncGenerator<Buffer> {
    for await (const chunk of tar) {
      this.#listing.write(chunk);
      this.#sizeBytes += chunk.length;
      onBytes?.(this.#sizeBytes);
      collectBuffers(chunk.length);
      yield chunk;
    }
  }

  end(): TarFingerprint {
    return { summary: this.#listing.end(), sizeBytes: this.#sizeBytes };
  }
}

export async function fingerprintTar(
  tar: AsyncIterable<Buffer>,
  onBytes?: (doneBytes: number) => void,
): Promise<TarFingerprint> {
  const fingerprinter = new TarFingerprinter();
  for await (const _ of fingerprinter.through(tar, onBytes));
  return fingerprinter.end();
}

/** Whether two tars hold the same files and metadata, however their headers and holes are written. */
export const isSameTree = (
  first: TarFingerprint,
  second: TarFingerprint,
  fidelity: PayloadTransport['fidelity'] = 'exact',
): boolean => first.summary.fingerprint![fidelity] === second.summary.fingerprint![fidelity];
