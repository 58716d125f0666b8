// The object storage interface that a remote archive store needs, implemented for S3 and SFTP. An object counts as
// missing only when the server reports that; every other failure is thrown.

import type { BlobRef } from '../../../core/archive/manifest.ts';
import type { ListingFreshness } from '../../../ports/file-cache.ts';

/** Bounds the memory that a listing takes. No real archive store has more objects. */
export const MAX_LISTED_KEYS = 5_000_000;

/**
 * The folder for the temporary files of small writes. Those include the markers that hold off garbage collection, so no
 * marker protects such a write, and garbage collection removes these files only when they are old.
 */
export const SMALL_TEMP_FOLDER = 'notes/parts/';

/** The folder of the store that holds one restic repository for each node. */
export const NODES_FOLDER = 'restic-nodes/';
/** The folder of the repository into which a replica copies the snapshots of `archives.restic`. */
export const RESTIC_FOLDER = 'restic-copy/';

export interface RemoteObjectInfo {
  readonly key: string;
  readonly sizeBytes: number;
  /** The modification time according to the server's clock. */
  readonly modifiedAtMs: number;
  /** A value that changes with the content, such as an ETag, or null if the server has none. */
  readonly version: string | null;
}

/** Returns a text that changes when the object is written again. */
export const describeVersion = ({ sizeBytes, modifiedAtMs, version }: RemoteObjectInfo): string =>
  `${sizeBytes} ${version ?? modifiedAtMs}`;

export interface Upload {
  write(chunk: Uint8Array): Promise<void>;
  /** Completes the upload and makes it visible under `key` atomically. */
  commit(key: string): Promise<void>;
  /** Removes the uploaded data if the server is reachable. It has no effect after `commit`. */
  discard(): Promise<void>;
}

/**
 * Keys consist of a-z, 0-9, `.`, `-`, `_` and `/`. Methods throw ARCHIVE_UNREACHABLE, ARCHIVE_DENIED, ARCHIVE_NO_SPACE,
 * ARCHIVE_FAILED or CANCELLED.
 */
export interface RemoteObjects {
  /** The store's URL without credentials, for messages. */
  readonly url: string;
  /** Returns null if the object does not exist. Throws ARCHIVE_DAMAGED if it exceeds `maxBytes`. */
  read(key: string, maxBytes: number): Promise<Uint8Array | null>;
  /**
   * Returns null if the object does not exist. It does not retry: an interrupted transfer throws TransientError. With
   * `maxBytes`, the caller promises to stop once it has that many, so that no more need to be requested.
   */
  stream(
    key: string,
    fromByte: number,
    signal: AbortSignal | undefined,
    maxBytes?: number,
  ): Promise<AsyncIterable<Uint8Array> | null>;
  /** Returns null if the object does not exist. */
  getSize(key: string): Promise<number | null>;
  /** Creates or replaces the object atomically. Returns the time of the write according to the server's clock. */
  write(key: string, bytes: Uint8Array): Promise<number>;
  /**
   * Leaves an existing object unchanged and returns false. A server without conditional writes overwrites it, and the
   * result is true.
   */
  create(key: string, bytes: Uint8Array): Promise<boolean>;
  /**
   * Starts an upload under the unique `tempKey`. With `target`, the caller promises to commit only that blob under that
   * key, so an implementation can upload to it directly.
   */
  upload(
    tempKey: string,
    target: { readonly key: string; readonly expected: BlobRef } | null,
    signal: AbortSignal | undefined,
  ): Upload;
  /** Returns false if the object did not exist. */
  remove(key: string): Promise<boolean>;
  /**
   * Lists all objects below a prefix that ends in `/`. Beyond `MAX_LISTED_KEYS` it throws ARCHIVE_FAILED instead of
   * returning a partial list. With `cached`, the objects in subfolders may be those of an earlier listing.
   */
  list(folder: string, freshness?: ListingFreshness): Promise<readonly RemoteObjectInfo[]>;
  /**
   * Removes the unencrypted duplicates of encrypted objects, which `list` does not show. Only garbage collection calls
   * it.
   */
  removeSuperseded?(mayDelete: () => boolean): Promise<void>;
  /** Aborts old incomplete uploads, which `list` does not show. */
  abortStaleUploads(olderThanMs: number): Promise<void>;
  freeBytes(): Promise<number | null>;
  close(): Promise<void>;
}
