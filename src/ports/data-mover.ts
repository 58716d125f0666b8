// Moves the contents of volumes, folders and files. The caller must have stopped every container that uses them.
import type { SqliteFile } from '../core/databases/data-loss.ts';

/** A folder or file must not resolve to a path outside the folder `within`. Its own link is never followed. */
export type DataLocation =
  | { readonly kind: 'volume'; readonly name: string }
  | { readonly kind: 'folder' | 'file'; readonly path: string; readonly within: string };

export type MoveMethod = 'rename' | 'copy';

/** `unknown` is a volume that this process cannot see on the host. A file or an unreadable folder is `filled`. */
export type DataContents = 'missing' | 'empty' | 'filled' | 'unknown';

export type OnCopyProgress = (pass: 'copying' | 'verifying', doneBytes: number, totalBytes: number | null) => void;

export interface DataMover {
  /**
   * Returns the fastest method that may replace the contents exactly, or the reason why none can. The location need not
   * exist yet: `isMountedOnDemand` says that such a volume will not have its contents in the engine's data root.
   */
  findMoveMethod(
    location: DataLocation,
    signal: AbortSignal,
    options?: { readonly isMountedOnDemand: boolean },
  ): Promise<MoveMethod | { readonly obstacle: string }>;
  /** A volume is `missing` after its contents were renamed away. Throws PAYLOAD_MISSING if it does not exist at all. */
  findContents(location: DataLocation, signal: AbortSignal): Promise<DataContents>;
  /** Returns the disk space that the data takes, which is 0 if it does not exist. Returns null if it cannot be measured. */
  measureData(location: DataLocation, signal: AbortSignal): Promise<number | null>;
  /** Deletes the contents of a volume or folder, or deletes a file. Succeeds if there is nothing to delete. */
  clearData(location: DataLocation, signal: AbortSignal): Promise<void>;
  /** Clears a folder or file and removes its own entry too. */
  removePath(location: Exclude<DataLocation, { kind: 'volume' }>, signal: AbortSignal): Promise<void>;
  /**
   * Atomically and durably renames `from` to the cleared location `to`. Returns false, with nothing changed, if the
   * file system refuses, for example between two disks.
   */
  renameData(from: DataLocation, to: DataLocation, signal: AbortSignal): Promise<boolean>;
  /** Whether two volumes or folders hold the same files and owners, and the second has every attribute of the first. */
  hasSameData(first: DataLocation, second: DataLocation, signal: AbortSignal): Promise<boolean>;
  /**
   * Copies into the cleared location `to`, with owners and attributes, then flushes and verifies the copy. It returns a
   * description of each extended attribute or ACL that `to` refused.
   */
  copyData(
    from: DataLocation,
    to: DataLocation,
    signal: AbortSignal,
    onProgress?: OnCopyProgress,
  ): Promise<readonly string[]>;
  /** Whether a backup's `exclude` glob matches anything in the volume or folder that is not empty. */
  findMatch(location: DataLocation, glob: string, signal: AbortSignal): Promise<boolean>;
  /**
   * Returns the relative path of a file whose name matches one of the globs, or null if there is none in the first
   * `depth` levels of the volume or folder. The data may be in use.
   */
  findFile(
    location: DataLocation,
    names: readonly string[],
    depth: number,
    signal: AbortSignal,
  ): Promise<string | null>;
  /**
   * Lists the files and folders in the top four levels whose names contain one of the `parts`, which are letters and
   * digits. The paths are relative. It leaves out empty ones, and those inside a listed folder.
   */
  findNames(location: DataLocation, parts: readonly string[], signal: AbortSignal): Promise<readonly string[]>;
  /**
   * Lists the files in the top five levels that are named like a SQLite database or its log. With `reads`, each file is
   * read to its end: `true` gives its `tables`, and `rows` gives its `rows`.
   */
  findSqliteFiles(location: DataLocation, reads: boolean | 'rows', signal: AbortSignal): Promise<readonly SqliteFile[]>;
  /**
   * Returns a digest of what each SQLite file holds together with its log, which a checkpoint does not change. Files of
   * other formats are left out. Throws PAYLOAD_NO_WAY without a helper container.
   */
  digestSqliteFiles(
    location: DataLocation,
    paths: readonly string[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, string>>;
  /**
   * Copies the paths of `from` that a backup's `exclude` globs match into `to`, replacing files of the same names. It
   * makes hard links where it can, and leaves `from` as it is, so it can be repeated.
   */
  copyMatches(from: DataLocation, to: DataLocation, globs: readonly string[], signal: AbortSignal): Promise<void>;
}

/** The Docker volume name or the absolute path. */
export const getLocationName = (location: DataLocation): string =>
  location.kind === 'volume' ? location.name : location.path;

export const describeLocation = (location: DataLocation): string => `${location.kind} ${getLocationName(location)}`;
