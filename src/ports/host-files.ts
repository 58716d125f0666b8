// Read-only access to files that live on the host and not in git: the overlay and the directories allowed for env files.

export interface HostFileStat {
  readonly kind: 'file' | 'directory' | 'other';
  /** Changes when a file is edited or replaced. For a directory, socket or device it only reflects the kind. */
  readonly fingerprint: string;
}

/** Paths are absolute. Every method throws HOST_FILE_UNREADABLE when it cannot find the answer. */
export interface HostFiles {
  /** A directory laid out like the repository, typically the old checkout. */
  readonly overlay: string | null;
  /** Where `read` may read, including the overlay. */
  readonly allowedDirectories: readonly string[];
  /** Follows links. Null means only that the path does not exist. */
  stat(path: string): Promise<HostFileStat | null>;
  /** Throws HOST_FILE_REFUSED unless the path leads to a regular file of at most `maxBytes` in an allowed directory. */
  read(path: string, maxBytes: number): Promise<Uint8Array>;
}
