// Writes git blobs atomically into project folders. It only ever removes files that Windlass wrote.

/** What happens to a tracked file that differs from what Windlass wrote. By default git's version replaces it. */
export interface FileOwnership {
  /** Changed content, owner and mode belong to the service. Content that git changes too is a conflict. */
  readonly keepsEdits?: boolean;
  /** The innermost mounted folder around the file. While that folder exists, a deleted file stays deleted. */
  readonly mountFolder?: string;
  /** No service can write to the file any longer, so its executable bit follows git again. */
  readonly resetsMode?: boolean;
  /** Git adds the file to a deployed stack, so a different file at its path is a conflict. */
  readonly isNew?: boolean;
  /** The service's version stays without a conflict, even when git changes the file. */
  readonly winsConflicts?: boolean;
  /** A restore writes its own version of this file, so content without a record is saved and replaced. */
  readonly isDeclaration?: boolean;
}

export interface FileToWrite extends FileOwnership {
  /** A `/`-separated path relative to the folder. The caller has already rejected `..`, `.git` and absolute paths. */
  readonly path: string;
  readonly mode: '100644' | '100755' | '120000';
  readonly oid: string;
  /** Writes in place and keeps the inode, so that a running container with a single-file mount sees the change. */
  readonly inPlace?: boolean;
}

/** The files that Windlass wrote into a folder. It maps each path to a record that starts with `mode oid`. */
export type Written = Readonly<Record<string, string>>;

export interface FilesInput {
  readonly directory: string;
  readonly files: readonly FileToWrite[];
  readonly before: Written;
  readonly isKnown?: (oid: string) => Promise<boolean>;
}

export interface FileConflict {
  readonly path: string;
  /** A sentence that names what is in the way. */
  readonly detail: string;
}

export interface ChangedFile {
  readonly path: string;
  /** `replaced`: the file, or a folder above it, is now another kind of entry. */
  readonly change: 'modified' | 'deleted' | 'replaced' | 'unreadable';
}

export interface NumericUser {
  readonly uid: number;
  readonly gid: number | null;
  /** Set for `userns_mode: host`, whose IDs no engine remaps. */
  readonly isOnHost?: true;
}

/** The source of a bind mount, relative to the project folder. It stays when its last tracked file is removed. */
export interface WritablePath {
  readonly path: string;
  /** The container's user, who gets write access to the files and folders that are created at or below the path. */
  readonly user: NumericUser | null;
  readonly createsFolder: boolean;
  /** Another stack may have had the folder created first. If it is still empty and root's, it counts as new. */
  readonly isShared?: boolean;
}

export interface Files {
  /**
   * Makes the tracked files in `directory` match `files`, and returns the new record. Untracked files are left alone,
   * and unchanged files keep their inodes.
   *
   * Throws FILE_IN_THE_WAY instead of replacing a file that Windlass did not write, unless `isKnown` recognizes its
   * blob ID. Throws FILES_FAILED with the path if a write fails. No file is left half written, and if some were already
   * replaced, `onPartialWrite` first receives the current record.
   */
  materialize(
    input: FilesInput & {
      readonly read: (oid: string) => Promise<Uint8Array>;
      /** Receives the blobs that are about to be read, in their order. */
      readonly readAhead?: (oids: readonly string[]) => void;
      readonly writable?: readonly WritablePath[];
      /** The folder that receives a copy of every changed file before it is replaced. */
      readonly saveTo?: string;
      readonly onPartialWrite?: (written: Written) => void;
      /** If this is set, each conflicting path is reported and skipped. Otherwise the first conflict is thrown. */
      readonly onConflict?: (path: string, detail: string) => void;
      readonly signal?: AbortSignal;
    },
  ): Promise<Written>;
  /** The files that `materialize` would refuse to replace. Changes nothing. */
  conflicts(input: FilesInput): Promise<readonly FileConflict[]>;
  /** The files of `written` whose content is no longer git's. Owner and mode do not count. */
  changed(directory: string, written: Written): Promise<readonly ChangedFile[]>;
  /**
   * Copies a file into the folder `saveTo`. Returns the copy's path, or null if `path` is not a readable regular file.
   */
  saveCopy(directory: string, path: string, saveTo: string): Promise<string | null>;
  /** Renames an entry inside `directory`. Throws FILE_IN_THE_WAY when `to` exists. */
  move(directory: string, from: string, to: string): Promise<void>;
  /** Creates a private, empty folder for one render. `dispose` removes it. */
  scratch(): Promise<{ readonly directory: string; dispose(): Promise<void> }>;
  /**
   * Returns the absolute paths in `mounted` that contain a modified or deleted tracked file. Added files do not count.
   * Content is read only if a file's size, inode or timestamps have changed.
   */
  edited(input: {
    readonly directory: string;
    readonly written: Written;
    readonly mounted: readonly string[];
    /** Called only for files whose metadata changed. */
    readonly ownership?: (path: string) => FileOwnership;
  }): Promise<readonly string[]>;
  /**
   * Lists up to `limit` files below `folder` that are neither in `written` nor below `except`, relative to `folder`. A
   * missing folder has none. If `folder` is itself such a file, its name is returned.
   */
  listUntracked(input: {
    readonly directory: string;
    readonly written: Written;
    readonly folder: string;
    readonly except: string;
    readonly limit: number;
  }): Promise<readonly string[]>;
  /** Creates a folder and its parents below the state directory, if they are missing. */
  ensureFolder(path: string): Promise<void>;
  exists(path: string): Promise<boolean>;
  /** Removes a folder recursively, if it exists. Throws FILES_FAILED for a path outside the state directory. */
  removeFolder(path: string): Promise<void>;
}
