// Reads single files out of the payloads of an archive. It never uses an engine.
import type { PayloadRecord } from '../core/archive/payload.ts';
import type { TarEntry, TarLayout } from '../core/archive/tar-listing.ts';

/** Receives each entry, followed by its content in pieces. */
export interface EntryVisitor {
  onEntry(entry: TarEntry, layout: Pick<TarLayout, 'extents'>): void;
  onContent(bytes: Buffer): void;
}

export interface ExtractionSummary {
  /** The number of files and links. */
  readonly files: number;
  readonly sizeBytes: number;
  /** The entries that were left out, such as named pipes. */
  readonly skipped: readonly { readonly path: string; readonly reason: string }[];
}

/** Collects files in a private folder, so that nothing appears before all of it is verified. */
export interface Extraction {
  /**
   * `place` returns the relative path for an entry's name, or null to pass it over. Both are byte strings, as made by
   * `toByteString`. `open` may be called twice. Throws like `ArchivedFiles.scan`, or PAYLOAD_HOSTILE.
   */
  addPayload(
    open: () => AsyncIterable<Uint8Array>,
    payload: PayloadRecord,
    place: (name: string) => string | null,
  ): Promise<void>;
  /** Like `addPayload`, for the entries of a restic snapshot, which `scan` presents. */
  addTree(scan: (visitor: EntryVisitor) => Promise<void>, place: (name: string) => string | null): Promise<void>;
  /** Adds a file that only its owner can read. */
  addSecretFile(path: string, bytes: Uint8Array): void;
  /** Moves the files into place and returns their outermost paths. Throws PAYLOAD_EXISTS instead of replacing one. */
  commit(): ExtractionSummary & { readonly paths: readonly string[] };
  /** Removes whatever was not committed. */
  close(): void;
}

export interface ArchivedFiles {
  /** Encodes a dump in the format `raw+zstd`. */
  compress(plain: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array>;
  /** Returns a payload's uncompressed bytes. Throws the blob's error, or PAYLOAD_CORRUPT. */
  decode(blob: AsyncIterable<Uint8Array>, payload: PayloadRecord): AsyncIterable<Uint8Array>;
  /** Reports each entry. Throws the blob's error, or PAYLOAD_CORRUPT after the last entry if it is not `payload`. */
  scan(blob: AsyncIterable<Uint8Array>, payload: PayloadRecord, onEntry: (entry: TarEntry) => void): Promise<void>;
  /** Resolves the links in the part of an absolute path that exists on this host. */
  resolvePath(path: string): string;
  /** Creates `directory` if necessary. Throws PAYLOAD_EXISTS if it already has one of `names`. */
  beginExtraction(directory: string, names: readonly string[]): Extraction;
}
