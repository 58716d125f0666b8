// The manifest record of one backed-up volume, directory or file.

/** The restic snapshot that holds one blob. Integrity is checked against the blob's own digest. */
export interface ResticLocation {
  /** All three IDs have the full 64 hex digits, because a short ID can become ambiguous. */
  readonly repository: string;
  readonly snapshot: string;
  readonly tree: string;
}

export interface PayloadRecord {
  readonly kind: 'volume' | 'bind' | 'file';
  readonly name: string;
  /** The blob's format. `tar` is uncompressed. */
  readonly format: 'tar+zstd' | 'raw+zstd' | 'tar';
  /** The SHA-256 of the uncompressed tar stream, in hex. */
  readonly plainDigest: string;
  readonly plainBytes: number;
  /** The SHA-256 and size of the stored bytes. */
  readonly blob: { readonly digest: string; readonly sizeBytes: number };
  /** Set if a `tar` blob is in a restic repository. A store that has its own copy does not need the repository. */
  readonly restic?: ResticLocation;
  /** The length and SHA-256 of the canonical entry list. */
  readonly entries: { readonly count: number; readonly digest: string };
  /** The owner and mode of the root directory, or null if the payload has no root entry. */
  readonly root: { readonly uid: number; readonly gid: number; readonly mode: string } | null;
  /** The transport that read the data. */
  readonly way: 'host-path' | 'helper-container' | 'engine-api' | 'memory';
  /** What the transport could not read, such as setuid bits or xattrs. Empty if the payload is complete. */
  readonly notCaptured: readonly string[];
}
