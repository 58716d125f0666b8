// The manifest record of one backed-up volume, directory, file or database dump.

/** The only file in the restic snapshot of a tar or a dump. */
export const STREAM_FILE = 'payload.tar';

/** The restic snapshot that holds one payload. */
export interface ResticLocation {
  /** All three IDs have the full 64 hex digits, because a short ID can become ambiguous. */
  readonly repository: string;
  readonly snapshot: string;
  readonly tree: string;
  /**
   * The node whose restic repository holds the snapshot. The archive store has one repository for each node. Absent for
   * a tar or dump in the single repository of `archives.restic`.
   */
  readonly node?: string;
  /**
   * Set if the backup wrote to the node's repository in the folder of `archives.restic`, and not to the one inside the
   * archive store. A store may have a copy of the snapshot.
   */
  readonly external?: true;
}

export interface PayloadRecord {
  /** `bind` is a folder and `file` a single file, of the project or the overlay. `host` is either, anywhere else. */
  readonly kind: 'volume' | 'bind' | 'file' | 'host' | 'anonymous' | 'dump';
  /** A volume's key, a path in the stack's tree or on the host, `SERVICE:TARGET` if anonymous, or a dump's service. */
  readonly name: string;
  /** Set for a single file: the name of the only entry below the tar's root. */
  readonly file?: string;
  /** Where an anonymous volume is mounted. */
  readonly anonymous?: { readonly service: string; readonly target: string };
  /**
   * Set if no mount of the archived revision names the data: a failed deploy added it, or it is behind a committed
   * link.
   */
  readonly undeclared?: true;
  /** The globs of the paths inside the data that the backup left out. */
  readonly exclude?: readonly string[];
  /**
   * The folders that are archived empty because replaying a database dump fills them, and their expected size. The path
   * '' stands for the root.
   */
  readonly rebuilt?: { readonly paths: readonly string[]; readonly sizeBytes: number };
  /** Set if writers kept running during the read: the stack's services, or other containers by their names. */
  readonly live?: { readonly services: readonly string[]; readonly changedFiles: number };
  /** The services that can write to the data and were killed or crashed instead of stopping. */
  readonly killed?: readonly string[];
  /** Under `quiesce: auto`, the writers kept running, and a second scan proved that nothing changed during the copy. */
  readonly heldStill?: true;
  /**
   * Set if `quiesce: auto` stopped the writers. It lists paths that kept changing, and is empty if the data could not
   * be scanned.
   */
  readonly keptChanging?: readonly string[];
  /**
   * The blob's format. `tar` and `raw` are uncompressed. `restic` is a snapshot of the files themselves, whose tree ID
   * takes the place of every digest, and which cannot be read as a blob.
   */
  readonly format: 'tar+zstd' | 'raw+zstd' | 'tar' | 'raw' | 'restic';
  /** The SHA-256 of the uncompressed tar stream, in hex. A dump is never read back, so it has its blob's digest. */
  readonly plainDigest: string;
  readonly plainBytes: number;
  /** The total size of the files, without the tar's headers and padding. Absent before manifest version 6. */
  readonly contentBytes?: number;
  /** The SHA-256 and size of the stored bytes. */
  readonly blob: { readonly digest: string; readonly sizeBytes: number };
  /** Set if the payload is in a restic repository. A store that has its own copy does not need the repository. */
  readonly restic?: ResticLocation;
  /** The length and SHA-256 of the canonical entry list. */
  readonly entries: { readonly count: number; readonly digest: string };
  /** The owner and mode of the root directory, or null if the payload has no root entry. */
  readonly root: { readonly uid: number; readonly gid: number; readonly mode: string } | null;
  /**
   * Under userns-remap, the user and group ID on the host that containers saw as root. The archived files have the
   * host's IDs as their owners.
   */
  readonly ownerBase?: { readonly uid: number; readonly gid: number };
  /** The transport that read the data. */
  readonly way: 'host-path' | 'helper-container' | 'engine-api' | 'memory';
  /** What the transport could not read, such as setuid bits or xattrs. Empty if the payload is complete. */
  readonly notCaptured: readonly string[];
}

/** A payload in one of the repositories inside the archive store. */
export type NodePayload = PayloadRecord & { readonly restic: { readonly node: string } };

export const isNodePayload = (payload: PayloadRecord): payload is NodePayload => payload.restic?.node !== undefined;

/** Returns the fields of a payload that restic has walked. `contentBytes` counts all files, changed or not. */
export const describeTree = (
  restic: ResticLocation,
  entryCount: number,
  contentBytes: number,
): Pick<PayloadRecord, 'format' | 'restic' | 'blob' | 'plainDigest' | 'entries'> => ({
  format: 'restic',
  restic,
  blob: { digest: restic.tree, sizeBytes: contentBytes },
  plainDigest: restic.tree,
  entries: { count: entryCount, digest: restic.tree },
});

/** The space that a volume or folder takes once it is restored and its dumps are replayed. */
export const getRestoredBytes = ({ plainBytes, rebuilt }: PayloadRecord): number =>
  plainBytes + (rebuilt?.sizeBytes ?? 0);
