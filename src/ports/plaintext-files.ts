// The only lasting place for decrypted SOPS files: one private directory per stack, from which containers mount them.

export interface PlaintextFile {
  /** Absolute, below the private directory. */
  readonly path: string;
  readonly content: Uint8Array;
  readonly executable: boolean;
  /** Keeps the inode, so that a running container sees the new content. */
  readonly inPlace: boolean;
}

/** Every method throws FILES_FAILED. */
export interface PlaintextFiles {
  /** Creates the directory if needed, and closes it to other users. */
  protect(directory: string): Promise<void>;
  /** Writes the file durably. Only the owner can enter `directory`, but any user of a container can read the mounted file. */
  write(directory: string, file: PlaintextFile): Promise<void>;
  /**
   * Returns a value that changes with the file's content or mode and reveals neither, or null if there is no such file.
   * A remote node may confirm `expected` from what it reported at the start of the current reconcile pass.
   */
  fingerprint(path: string, expected?: string | null): Promise<string | null>;
  /** Removes everything below `directory` except the files in `keep`, and the directory itself if `keep` is empty. */
  prune(directory: string, keep: readonly string[]): Promise<void>;
}
