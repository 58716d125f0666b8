// Files: the stack's project folder. Written atomically from git blobs; only what Windlass wrote is ever removed.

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
}

export interface FileToWrite extends FileOwnership {
  /** Relative to the folder, with `/`; validated before (no `..`, no absolute path, no `.git`). */
  readonly path: string;
  readonly mode: '100644' | '100755' | '120000';
  readonly oid: string;
  /** Keep the inode and write in place: for single-file mounts whose service gets a signal. */
  readonly inPlace?: boolean;
}

/** What Windlass wrote into a folder: path → `mode oid`. */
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
}

/** The source of a writable bind mount, relative to the project folder. */
export interface WritablePath {
  readonly path: string;
  /** Gets write access to the files and folders that are created at or below the path. */
  readonly user: NumericUser | null;
  readonly createsFolder: boolean;
}

export interface Files {
  /** Makes `directory` hold exactly `files` beside what others wrote there. Unchanged files keep their inodes. Returns what is written now.
   * A file of somebody else, with content that `isKnown` (by the object id that git would give it) does not know, is never replaced: throws
   * FILE_IN_THE_WAY. Without `isKnown` none is known. Throws FILES_FAILED naming the path; no file is half written then, and mostly none at
   * all. Where some were put in place already, `cut` is told first what is written now. */
  materialize(
    input: FilesInput & {
      readonly read: (oid: string) => Promise<Uint8Array>;
      readonly writable?: readonly WritablePath[];
      /** The folder that receives a copy of every changed file before it is replaced. */
      readonly saveTo?: string;
      readonly cut?: (written: Written) => void;
      /** Told of each path that is in the way; it is left as it is, and the others are written all the same. Without it the first one is thrown. */
      readonly left?: (path: string, why: string) => void;
      readonly signal?: AbortSignal;
    },
  ): Promise<Written>;
  /** The files that `materialize` would refuse to replace. Changes nothing. */
  conflicts(input: FilesInput): Promise<readonly FileConflict[]>;
  /** The files of `written` whose content is no longer git's. Owner and mode do not count. */
  changed(directory: string, written: Written): Promise<readonly ChangedFile[]>;
  /** Returns the path of the copy, or null when `path` is not a readable regular file. */
  saveCopy(directory: string, path: string, saveTo: string): Promise<string | null>;
  /** Renames an entry inside `directory`. Throws FILE_IN_THE_WAY when `to` exists. */
  move(directory: string, from: string, to: string): Promise<void>;
  /** A fresh empty folder that only we can read, for one render; removed by `dispose`. */
  scratch(): Promise<{ readonly directory: string; dispose(): Promise<void> }>;
  /** Which of `mounted` (absolute files or folders below `directory`) hold a file that is not as we wrote it, or miss one. Cheap: no content
   * is read while size, inode and times are what they were after our write. Files that others added are no edit. */
  edited(input: {
    readonly directory: string;
    readonly written: Written;
    readonly mounted: readonly string[];
    /** Called only for files whose metadata changed. */
    readonly ownership?: (path: string) => FileOwnership;
  }): Promise<readonly string[]>;
  /** Files below `folder`, and not below `except`, that are not in `written`, relative to `folder`: what others wrote there. At most `most`;
   * none when it is not there, and its own name when it is itself such a file. */
  others(input: {
    readonly directory: string;
    readonly written: Written;
    readonly folder: string;
    readonly except: string;
    readonly most: number;
  }): Promise<readonly string[]>;
  /** Makes a folder (and those above it) below the state directory, when it is missing. */
  ensureFolder(path: string): Promise<void>;
  exists(path: string): Promise<boolean>;
  /** With all that is in it; one that is gone already is success. Only below the state directory: FILES_FAILED elsewhere. */
  removeFolder(path: string): Promise<void>;
}
