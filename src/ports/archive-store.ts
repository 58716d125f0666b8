// A write-once store of blobs by digest and manifests by ID. It lists only complete archives.
import type { RestoreCaveat } from '../core/archive/caveats.ts';
import type { BlobRef } from '../core/archive/manifest.ts';
import type { ResticLocation } from '../core/archive/payload.ts';
import type { ArchiveReason } from '../core/archive/reason.ts';
import type { Fault } from '../core/fault.ts';
import type { NodeRepositories, TreeReader, VerificationDepth } from './blob-repository.ts';
import type { Freshness } from './file-cache.ts';

export interface StoredManifest {
  readonly id: string;
  /** Canonical JSON; its SHA-256 is the id. */
  readonly bytes: Uint8Array;
  /** The signature as it was stored. The store does not verify it. */
  readonly signature: string;
}

export type ArchiveStoreEntry =
  | {
      readonly kind: 'archive';
      readonly id: string;
      readonly stack: string;
      readonly group: string | null;
      readonly purpose: 'backup' | 'safety';
      /** Set if the manifest says that this is a backup before an update. */
      readonly reason?: ArchiveReason | null;
      /** The revision that the stack ran, if the manifest has one. */
      readonly commit?: string | null;
      readonly madeAtMs: number;
      /** Takes the place of `madeAtMs` in the order of archives. Set only after a wrong clock. */
      readonly orderMs?: number;
      /**
       * The size of the archive's distinct blobs. Archives share blobs, so their sizes add up to more than the disk
       * usage.
       */
      readonly sizeBytes: number;
      readonly blobs: number;
      /** Set if the archive is not whole. */
      readonly partial?: true;
      /** Set beside `partial` if the archive was taken while data had vanished. */
      readonly vanished?: true;
      /** What a restore cannot bring back by itself. Absent if there is nothing. */
      readonly caveats?: readonly RestoreCaveat[];
      /** Set for the safety archive of a partial restore, which holds only these volumes and folders. */
      readonly only?: readonly string[];
    }
  | {
      readonly kind: 'group';
      readonly id: string;
      readonly group: string;
      readonly madeAtMs: number;
      /** Takes the place of `madeAtMs` in the order of archives. Set only after a wrong clock. */
      readonly orderMs?: number;
      readonly members: readonly { readonly stack: string; readonly archive: string }[];
    }
  /** The archive exists, but its manifest is unreadable. It must never be treated as deleted. */
  | { readonly kind: 'damaged'; readonly id: string; readonly code: string; readonly why: string };

export interface CollectedBlobs {
  /** Why some space is left for a later call. Absent if none is. */
  readonly deferred?: string;
  readonly blobs: number;
  readonly sizeBytes: number;
}

export interface ArchiveIntegrity {
  readonly id: string;
  /** The number of distinct blobs that were read. For a group this covers all members. */
  readonly blobs: number;
  readonly sizeBytes: number;
  /** Set if only a part of a large restic snapshot was read. */
  readonly sampled?: true;
  /** The missing or damaged blobs and member manifests. Empty if the archive is intact. */
  readonly wrong: readonly {
    readonly digest: string;
    readonly kind: 'blob' | 'manifest';
    readonly what: 'missing' | 'damaged';
  }[];
}

/** Follows the removal of several archives, which may end with an error after some of them are gone. */
export interface RemovalObserver {
  /** Asked just before an archive is removed. With false, the archive stays. */
  mayRemove(id: string): boolean;
  onRemoved(id: string, existed: boolean): void;
  /** Receives ARCHIVE_IN_USE for a member of a group, which stays. */
  onRefused(id: string, fault: Fault): void;
}

/** Receives how much of one blob or snapshot has been read. The total is null if it is unknown. */
export type OnBlobBytes = (digest: string, doneBytes: number, totalBytes: number | null) => void;

/**
 * Each instance is one writer. Concurrent backups need one each, or one could release a blob that the other needs.
 * Every method throws ARCHIVE_FAILED on an I/O error, CANCELLED when aborted, and ARCHIVE_INVALID for an ID or digest
 * that is not 64 lowercase hex digits.
 */
export interface ArchiveStore {
  /**
   * Stores a blob durably, or leaves nothing behind. While this process runs, the blob is protected from `collect`
   * until a manifest references it or it is released.
   * Throws ARCHIVE_NO_SPACE, ARCHIVE_DAMAGED if the blob differs from `expected`, or the unchanged error of `source`.
   */
  putBlob(source: AsyncIterable<Uint8Array>, signal?: AbortSignal, expected?: BlobRef): Promise<BlobRef>;
  /**
   * Whether the blob exists, with the given size if there is one. An existing blob is then protected as by `putBlob`.
   */
  hasBlob(digest: string, sizeBytes?: number): Promise<boolean>;
  /** Throws ARCHIVE_MISSING before the first chunk, or ARCHIVE_DAMAGED after the last if the digest does not match. */
  readBlob(digest: string, signal?: AbortSignal): AsyncIterable<Uint8Array>;
  /** Reads the payloads of the format `restic`, which `readBlob` cannot. */
  readonly trees: TreeReader;
  readonly repositories?: NodeRepositories | undefined;
  /** Ends the protection of blobs that no manifest of this writer will reference. */
  release(digests: readonly string[]): Promise<void>;

  /**
   * Durably publishes an archive or group. Storing the same manifest again has no effect.
   * Throws ARCHIVE_MISSING if a referenced blob or member is absent, and ARCHIVE_INVALID, ARCHIVE_HOSTILE,
   * ARCHIVE_TOO_NEW or ARCHIVE_NO_SPACE.
   */
  putManifest(bytes: Uint8Array, signature: string): Promise<string>;
  /**
   * Throws ARCHIVE_MISSING, or ARCHIVE_DAMAGED if the content does not match the ID. Pass `cached` when going through
   * the result of `list`, or a remote store is asked twice for each archive.
   */
  manifest(id: string, freshness?: Freshness): Promise<StoredManifest>;
  /** Lists the archives and groups, newest first. */
  list(): Promise<readonly ArchiveStoreEntry[]>;
  /**
   * Returns false if the archive did not exist. Its blobs remain until `collect`. Throws ARCHIVE_IN_USE for a member of
   * a group.
   */
  remove(id: string): Promise<boolean>;
  /** Works like `remove`, but locks and lists the store once for all of the archives. */
  removeMany(ids: readonly string[], observer: RemovalObserver): Promise<void>;
  /**
   * Removes the leftovers of crashed writers, and the blobs that no manifest, active writer or digest in `pins`
   * references. An archive's ID in `pins` keeps its signature while its manifest is away.
   * If a manifest is unreadable, its blobs are unknown, so this throws ARCHIVE_DAMAGED and removes nothing.
   */
  collect(pins?: Iterable<string>): Promise<CollectedBlobs>;
  /**
   * Reads and checks every blob, and by default a sample of each large snapshot. Throws ARCHIVE_MISSING or
   * ARCHIVE_DAMAGED only for the manifest itself.
   */
  verify(id: string, signal?: AbortSignal, depth?: VerificationDepth, onBytes?: OnBlobBytes): Promise<ArchiveIntegrity>;
  /** Returns the free space, or null if it is unknown. */
  freeBytes(): Promise<number | null>;
  /** Releases all blobs of this writer that no manifest references. The store remains usable. */
  close(): Promise<void>;
}

export interface StorePlace {
  /** The folder or URL, without credentials. */
  readonly location: string;
  /** The ID that `backups accept` has written to a replica's disk, or empty. */
  readonly disk: string;
}

/** What the controller's state records about one store's location, and the disk that last answered there. */
export interface StoreMemory {
  /** Whether this process has stored a blob there. The state does not record this. */
  hasStoredBlobs: boolean;
  /** Returns the ID of that disk, or null if the store has last answered at another location or never. */
  getDisk(): string | null;
  addDisk(disk: string): void;
  /** Records that this disk answers now, and has the archives `present`. */
  enter(disk: string, present: ReadonlySet<string>): void;
  /**
   * Lists some archives that the disk held when it was last seen, newest first. Empty for a new store. For a disk that
   * is unknown or not given, they are those of the disk that last answered.
   */
  listArchives(disk?: string): readonly string[];
  putArchives(ids: readonly string[]): void;
  /** Adds `orderMs` to the archives whose order only the state knows. */
  addOrder(listed: readonly ArchiveStoreEntry[]): readonly ArchiveStoreEntry[];
  /** Makes new archives follow the listed ones. */
  putOrder(listed: readonly ArchiveStoreEntry[]): void;
  /** Lists the archives that this host has stored or checked there, and has not removed. */
  listExpected(): ReadonlySet<string>;
  markExpected(id: string, isExpected: boolean): void;
  /** Returns the blobs of each archive and the members of each group that this host has seen and not removed. */
  listNeeds(): ReadonlyMap<string, readonly string[]>;
  putNeeds(id: string, needs: readonly string[], snapshots: readonly ResticLocation[]): void;
  recallSnapshots(id: string): readonly ResticLocation[];
  forgetArchive(id: string): void;
  /** Lists the archives whose missing restic repository may be replaced by a new one. */
  listGivenUp(): ReadonlySet<string>;
  putGivenUp(ids: readonly string[]): void;
  isBlobDamaged(digest: string): boolean;
  markBlob(digest: string, isDamaged: boolean): void;
}
