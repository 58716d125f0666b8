// The restic repositories that hold large or frequently archived data: those inside a store, and that of
// `archives.restic`.
import type { BlobRef } from '../core/archive/manifest.ts';
import type { NodePayload, PayloadRecord, ResticLocation } from '../core/archive/payload.ts';
import type { TarEntry } from '../core/archive/tar-listing.ts';
import type { EntryVisitor } from './archived-files.ts';
import type { StoredTree, TreeRepository } from './trees.ts';

export interface RepositoryPutResult {
  readonly blob: BlobRef;
  readonly restic: ResticLocation;
}

/** One node's restic repository, opened for a backup. No prune touches it until the `BlobWriter` is closed. */
export interface NodeWriter {
  readonly repository: TreeRepository;
  /** Every new snapshot needs these tags. */
  readonly tags: readonly string[];
  /** The fields of a `ResticLocation` that name this repository. */
  readonly origin: Pick<ResticLocation, 'node' | 'external'>;
  /** Makes the next backup repair the repository first. */
  noteDamage(): Promise<void>;
}

/** A snapshot that an archive's manifest names. */
export interface SnapshotReference {
  readonly archive: string;
  readonly stack: string;
  readonly madeAtMs: number;
  readonly payload: PayloadRecord;
  readonly location: ResticLocation;
}

export interface KeptSnapshot extends SnapshotReference {
  /** Whether the store has the payload as a blob, or in another of its repositories. */
  isElsewhere(): Promise<boolean>;
}

export interface SnapshotAddress {
  /** The value for restic's `-r`, or null if the repository's files are encrypted with age. */
  readonly repository: string | null;
  /** Absent for a repository without a password. */
  readonly passwordFile?: string;
  readonly snapshot: string;
}

export interface SnapshotCheck {
  readonly sizeBytes: number;
  /** Not all of the snapshot was read. */
  readonly isSample: boolean;
}

/**
 * How much of a large restic snapshot is read: nothing, a part that changes with each call, or everything. Blobs and
 * small snapshots are always read in full.
 */
export type VerificationDepth = 'quick' | 'sample' | 'full';

/** Receives how much has been read or sent so far. The total is null if it is unknown. */
export type OnBytes = (doneBytes: number, totalBytes: number | null) => void;

/**
 * Reads the snapshots in the repositories inside a store. A `path` is relative to the volume or folder, whose root is
 * ''.
 * The methods throw ARCHIVE_MISSING or ARCHIVE_DAMAGED.
 */
export interface TreeReader {
  /** Returns null if the store does not have the snapshot. */
  locate(location: ResticLocation, signal?: AbortSignal): Promise<SnapshotAddress | null>;
  /** Finds the payload's snapshot, which no prune touches until `work` has ended. */
  withTree<T>(payload: PayloadRecord, signal: AbortSignal, work: (tree: StoredTree) => Promise<T>): Promise<T>;
  /** Yields the entries at and below `path`, several at a time. It reads the content of no file. */
  list(payload: PayloadRecord, path: string, signal: AbortSignal): AsyncIterable<readonly TarEntry[]>;
  /** Presents the entries at and below `path` with their content. */
  scan(payload: PayloadRecord, path: string, visitor: EntryVisitor, signal: AbortSignal): Promise<void>;
  verify(
    payload: PayloadRecord,
    depth: VerificationDepth,
    signal?: AbortSignal,
    onBytes?: OnBytes,
  ): Promise<SnapshotCheck>;
}

export type SnapshotSource = Pick<TreeReader, 'withTree'>;

export interface SnapshotCopyOptions {
  readonly source: SnapshotSource;
  readonly stack: string;
  /** Whether to read the copied snapshots back, and refill those that are damaged. */
  readonly repair: boolean;
  readonly signal: AbortSignal;
  readonly onBytes?: OnBytes | undefined;
}

/** Writes to the repositories inside a store, of which each node has its own. They are created on first use. */
export interface NodeRepositories extends Pick<BlobRepository, 'read'> {
  /** Several backups may write at once. Throws like `BlobRepository.open`. */
  open(stack: string, signal: AbortSignal): Promise<BlobWriter>;
  /** Copies snapshots from another store, and sends only the data that this store lacks. */
  copyFrom(payloads: readonly NodePayload[], options: SnapshotCopyOptions): Promise<CopiedSnapshots>;
}

export interface BlobWriter {
  /**
   * Stores a blob durably. An error of `source` is rethrown unchanged and leaves no referenced data behind.
   * Throws ARCHIVE_NO_SPACE, ARCHIVE_FAILED or CANCELLED.
   */
  put(
    source: AsyncIterable<Uint8Array>,
    options: { readonly stack: string; readonly signal: AbortSignal },
  ): Promise<RepositoryPutResult>;
  /**
   * Opens the repository of one machine, for a restic that walks folders there. `node` is a `ResticLocation.node`.
   * Null if `archives.restic` is on a server, which only restic itself can reach.
   */
  readonly openNode: ((node: string, signal: AbortSignal) => Promise<NodeWriter>) | null;
  /** Lets prunes run again. Call it only after the manifest that references the new blobs is stored. */
  close(): void | Promise<void>;
}

/** Every method may throw RESTIC_UNFIT, REPOSITORY_REFUSED, ARCHIVE_FAILED or CANCELLED. */
export interface BlobRepository {
  /**
   * Waits for a running prune and checks that the repository is writable, so that a backup fails before it touches the
   * stack. Initializes the repository on first use. Throws REPOSITORY_LOCKED or LOCK_HELD.
   */
  open(signal: AbortSignal): Promise<BlobWriter>;
  /** Returns the repository's ID, or null if it is not initialized. It changes nothing and takes no lock. */
  readId(signal: AbortSignal): Promise<string | null>;
  contains(location: ResticLocation, signal?: AbortSignal): Promise<boolean>;
  /**
   * Throws ARCHIVE_MISSING before the first chunk, or ARCHIVE_DAMAGED after the last if the content is not `blob`.
   * It waits for a prune of this controller, but not for restic's own locks.
   */
  read(location: ResticLocation, blob: BlobRef, signal?: AbortSignal): AsyncIterable<Uint8Array>;
  /** Records that a stored manifest references these snapshots. */
  markReferenced(locations: readonly ResticLocation[]): Promise<void>;
  /** Records that the manifest that references these snapshots is about to be deleted. */
  markUnreferenced(locations: readonly ResticLocation[]): Promise<void>;
  /**
   * Removes only the snapshots that were marked unreferenced or were never referenced, and keeps any that
   * `listReferenced` returns. Returns how many it removed. Throws REPOSITORY_LOCKED while another process uses the
   * repository, and ARCHIVE_DAMAGED while a kept snapshot lacks data. `onDeferred` learns why some space is left for a later call.
   */
  collect(
    listReferenced: () => Promise<readonly KeptSnapshot[]>,
    onDeferred?: (reason: string) => void,
  ): Promise<number>;
}

/** What an archive store needs of a repository that holds some of its payloads. */
export interface SnapshotReader extends Pick<BlobRepository, 'contains' | 'read' | 'markUnreferenced' | 'collect'> {
  /** Whether this repository may have the snapshot. */
  mayHold(location: ResticLocation): boolean;
  /** Null if the repository holds only tars and dumps. */
  readonly trees: TreeReader | null;
  markReferenced(locations: readonly ResticLocation[], stack: string): Promise<void>;
  /** Tells cheaply that the repository does not exist, as in most stores. False if there is no cheap way to tell. */
  isAbsent(): Promise<boolean>;
}

export interface SnapshotBlob {
  readonly blob: BlobRef;
  readonly location: ResticLocation;
}

export interface CopiedSnapshots {
  /** The blobs that the replica now has as snapshots. The others must be stored whole. */
  readonly digests: ReadonlySet<string>;
  /** How much was sent. */
  readonly sizeBytes: number;
  /**
   * Lets garbage collection remove the copied snapshots again. Call it once, after the manifest is stored or has
   * failed.
   */
  release(): void;
}

/**
 * Copies snapshots into a replica's own repository, which gets only the data that it lacks. With `repair`, it reads the
 * copies back and replaces what is damaged. Returns null if there is nothing to copy from.
 */
export type SnapshotCopier = (
  blobs: readonly SnapshotBlob[],
  options: { readonly signal: AbortSignal; readonly repair: boolean },
) => Promise<CopiedSnapshots | null>;
