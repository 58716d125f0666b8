// Read-only access to files that live on the host and not in git: the overlay and the directories allowed for env files.

export interface HostFileStat {
  readonly kind: 'file' | 'directory' | 'other';
  /** Changes when a file is edited or replaced. For a directory, socket or device it only reflects the kind. */
  readonly fingerprint: string;
}

export interface MountSourceInfo {
  readonly kind: HostFileStat['kind'];
  readonly realPath: string;
  readonly inode: string;
  /** Absent if the file system does not record it. */
  readonly createdAtMs?: number;
  /** A file without content or a directory without entries. A directory that may not be listed is not empty. */
  readonly isEmpty: boolean;
}

export interface HostEntry {
  /** Relative to where the walk began; '' is that path itself. */
  readonly path: string;
  /** A directory that may not be listed is `other`. */
  readonly kind: HostFileStat['kind'];
  readonly uid: number;
  readonly mode: number;
  /** The id that git would give the content; null when it is unreadable or too large. */
  blobId(): Promise<string | null>;
}

/** Paths are absolute. Every method throws HOST_FILE_UNREADABLE when it cannot find the answer. */
export interface HostFiles {
  /** A directory laid out like the repository, typically the old checkout. */
  readonly overlay: string | null;
  /** The directories that `read` may access, including the overlay. */
  readonly allowedDirectories: readonly string[];
  /** Follows links. Null means only that the path does not exist. */
  stat(path: string): Promise<HostFileStat | null>;
  /** Throws HOST_FILE_REFUSED unless the path leads to a regular file of at most `maxBytes` in an allowed directory. */
  read(path: string, maxBytes: number): Promise<Uint8Array>;
  /** Like `stat`, but a dangling link at or above the path throws OVERLAY_UNAVAILABLE: its disk may be unmounted. */
  inspect(path: string): Promise<MountSourceInfo | null>;
  /** Lazily lists the path and everything below it except `.git`. Links below the path are not followed. */
  walk(path: string): AsyncIterable<HostEntry>;
}
