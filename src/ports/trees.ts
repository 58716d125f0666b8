// Lets restic walk a volume or folder on its node, and restores the resulting snapshot there. restic runs in a helper
// container without a network, and reaches the repository only through this process.

import type { PayloadRecord, ResticLocation } from '../core/archive/payload.ts';
import type { FileCache, ListingFreshness } from './file-cache.ts';

/** The only entry of a snapshot's root: the volume or folder itself, with its owner, mode and attributes. */
export const TREE_ROOT = '/data';

export interface RepositoryFile {
  readonly name: string;
  readonly sizeBytes: number;
  /** Changes when the file is written again. Only a server's files have one. */
  readonly version?: string;
}

/** What saves requests to a repository on a server. */
export interface RemoteRepository {
  readonly cache: FileCache;
  /** Lists `data/` and, unless the listing is fresh, may notice late that a pack has changed. */
  listPacks(freshness: ListingFreshness): Promise<readonly RepositoryFile[]>;
}

/** Paths are those of restic's own layout. The methods return null only for a file that does not exist. */
export interface RepositoryFiles {
  /** For messages. */
  readonly url: string;
  /** Absent for files on this host. The methods below never answer from the cache. */
  readonly remote?: RemoteRepository;
  getSize(path: string): Promise<number | null>;
  /**
   * Returns fewer bytes at the end of the file. `into` is a buffer of at least `maxBytes`, which the store may fill and
   * return a part of, instead of allocating one.
   */
  read(path: string, fromByte: number, maxBytes: number, into?: Uint8Array): Promise<Uint8Array | null>;
  /** Atomic and durable. */
  write(path: string, bytes: Uint8Array): Promise<void>;
  remove(path: string): Promise<void>;
  /** Includes subfolders. `folder` ends in a slash. */
  list(folder: string): Promise<readonly RepositoryFile[]>;
}

/** An initialised restic repository without a password, which holds the snapshots of one node. */
export interface TreeRepository {
  readonly files: RepositoryFiles;
}

export interface OpenCaptureOptions {
  /** The repository to write to. Nothing may prune it until the manifest that names the new snapshot is stored. */
  readonly repository: TreeRepository;
  /**
   * Names the stack, its node and the volume or folder, such as `shop@edge/volume/data`. restic compares the data with
   * the newest snapshot of the same place.
   */
  readonly place: string;
  /** The snapshot's tags. */
  readonly tags: readonly string[];
  /** Globs, as for a tar. */
  readonly exclude: readonly string[];
  readonly signal: AbortSignal;
}

export interface CopyTreeOptions {
  readonly signal: AbortSignal;
  /** Services are down, so nothing is uploaded, and no unchanged file is read for the monthly check. */
  readonly isDowntime: boolean;
  /** Services may write meanwhile, so a file that vanishes is no error. */
  readonly allowChanging: boolean;
  /** With `allowChanging`, receives each file that was seen to change during the pass. It costs another scan. */
  readonly onChanged?: (path: string) => void;
  /** Counts unchanged files as done. */
  readonly onProgress?: (doneBytes: number, totalBytes: number) => void;
  readonly onStall?: (message: string) => void;
}

/** `plainBytes` estimates the space that all of the data takes, however little of it was new. */
export interface TreeFacts
  extends Pick<PayloadRecord, 'plainBytes' | 'contentBytes' | 'root' | 'ownerBase' | 'way' | 'notCaptured'> {
  readonly restic: ResticLocation;
  /** Includes the root. */
  readonly entryCount: number;
  /** What the passes added to the repository. */
  readonly addedBytes: number;
}

/** The backup of one volume or folder. It keeps a helper container until it is closed. */
export interface TreeCapture {
  /** Makes one pass, which reads only what has changed since the pass before it, or since the last backup. */
  copy(options: CopyTreeOptions): Promise<void>;
  /**
   * Tells the capture that the data did not change during the last `copy`, as scans of its metadata before and after a
   * write barrier have shown. The next `copy` can then trust every timestamp, although the data was in use.
   */
  confirmUnchanged(): void;
  /** Uploads what was held back during a downtime, and stores the snapshot of the last pass, and of no other. */
  finish(signal: AbortSignal, onProgress?: (doneBytes: number, totalBytes: number) => void): Promise<TreeFacts>;
  /** It is idempotent and never throws. */
  close(): Promise<void>;
}

/** A snapshot that has the tree ID of the signed manifest. */
export interface StoredTree {
  readonly files: RepositoryFiles;
  /**
   * The snapshot's ID in this repository. If it was copied from another one, that differs from the ID in the manifest.
   */
  readonly snapshot: string;
  /** The node whose backups these files hold. No other remote node may read them. */
  readonly node: string;
}
