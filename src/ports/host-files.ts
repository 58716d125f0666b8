// Access to files that live on the host and not in git: the overlay and the directories allowed for env files.
import type { Fault } from '../core/fault.ts';
import type { FileTimes } from '../core/storage/content-origin.ts';

export interface HostFileStat {
  readonly kind: 'file' | 'directory' | 'other';
  /** Changes when a file is edited or replaced. For a directory, socket or device it only reflects the kind. */
  readonly fingerprint: string;
  /** When a file's content, name or permissions last changed, by its host's clock. */
  readonly changedAtMs?: number;
}

export interface MountSourceInfo {
  readonly kind: HostFileStat['kind'];
  readonly realPath: string;
  readonly inode: string;
  /** Absent if the file system does not record it. */
  readonly createdAtMs?: number;
  /** The birth time even if it equals the change time, as in a new folder. On an old kernel, it always does. */
  readonly reportedBirthMs?: number;
  /** A file without content or a directory without entries. A directory that may not be listed is not empty. */
  readonly isEmpty: boolean;
}

export interface HostEntry extends FileTimes {
  /** Relative to where the walk began; '' is that path itself. */
  readonly path: string;
  /** A directory that may not be listed is `other`. */
  readonly kind: HostFileStat['kind'];
  readonly uid: number;
  readonly mode: number;
  readonly sizeBytes?: number;
  /** The id that git would give the content; null when it is unreadable or too large. */
  blobId(): Promise<string | null>;
}

export interface StatOptions {
  /** Allows a remote node's answer from the start of the current pass, which needs no call of its own. */
  readonly mayBeStale?: boolean;
  /** The file is read on the controller, wherever the stack runs, unless it is in an overlay on the node. */
  readonly isControllers?: boolean;
}

export interface WalkOptions {
  /** Lists only the path and its own entries. */
  readonly isShallow?: boolean;
}

/** Paths are absolute. A method that cannot find the answer throws HOST_FILE_UNREADABLE, DISK_TIMEOUT or the engine's error. */
export interface HostPaths {
  /** Follows links. Null means only that the path does not exist. */
  stat(path: string, options?: StatOptions): Promise<HostFileStat | null>;
  /** Like `stat`, but a dangling link at or above the path throws OVERLAY_UNAVAILABLE: its disk may be unmounted. */
  inspect(path: string): Promise<MountSourceInfo | null>;
  /** Lazily lists the path and everything below it except `.git`. Links below the path are not followed. */
  walk(path: string, options?: WalkOptions): AsyncIterable<HostEntry>;
}

export interface HostSides {
  readonly controller: HostPaths;
  readonly node: HostPaths;
}

/**
 * The host files that one node's stacks use. Paths in `allowedDirectories` are on the controller's host, except for an
 * overlay on the node. Every other path is on the node.
 */
export interface HostFiles extends HostPaths {
  /** A directory laid out like the repository, typically the old checkout. */
  readonly overlay: string | null;
  /** The overlay is the node's own, from `nodes.NAME.overlay`. */
  readonly isOverlayOnNode?: boolean;
  /** The directories that `read` may access, including the overlay. */
  readonly allowedDirectories: readonly string[];
  /** Throws HOST_FILE_REFUSED unless the path leads to a regular file of at most `maxBytes` in an allowed directory. */
  read(path: string, maxBytes: number): Promise<Uint8Array>;
  /** Like `read`, but always on the node, and with `directory` as the only allowed one. */
  readOnNode(directory: string, path: string, maxBytes: number): Promise<Uint8Array>;
  /** The only write: adds lines to a file in the controller's overlay. A new file is readable only by its owner. */
  appendInOverlay(path: string, lines: string): Promise<void>;
  /** Gives access to any path on either host. Null if the node shares the controller's file system. */
  getSides(): Promise<HostSides | null>;
  /**
   * For the backup of a Swarm stack: the files of the node that has a mounted path, or why that node is unknown.
   * Returns null outside such a backup, where every mount is on this node.
   */
  forMount(source: string): HostFiles | Fault | null;
}
