// The operator's local git clone, in which requests and policies are signed with their own git configuration. Each
// signature is a commit or tag, called a statement. It never rewrites history or discards local changes.
import type { CloneRemote } from './clone-remote.ts';
import type { StatusReader } from './status-ref.ts';

export interface CloneHead {
  /** The full commit ID, or null before the first commit. */
  readonly commit: string | null;
  /** The full ref; null when HEAD is detached. */
  readonly branch: string | null;
  /** Whether a merge or rebase is in progress. */
  readonly isBusy: boolean;
}

/** A regular file of a commit. */
export interface CloneFile {
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** The raw bytes of a commit or an annotated tag. */
export interface CloneObject {
  readonly oid: string;
  readonly type: 'commit' | 'tag';
  /** Set for a tag that exists only under a ref that differs from its own name. */
  readonly ref?: string;
  readonly bytes: Uint8Array;
}

/** A change that one commit made to a regular file. */
export interface FileChange {
  readonly commit: string;
  readonly path: string;
  /** The new blob ID, or null if the file was deleted or is no longer a regular file. */
  readonly oid: string | null;
}

/** A branch that HEAD may be merged into. */
export interface CloneBase {
  /** The short ref name, such as `origin/main`. */
  readonly name: string;
  /** The branch's full ref on the remote, such as `refs/heads/main`. */
  readonly branch: string;
  readonly commit: string;
}

/** The clone's git signing configuration. */
export interface SigningConfig {
  readonly format: 'ssh' | 'openpgp' | 'x509' | 'unknown';
  /** Whether `commit.gpgSign` is set or a signing key is configured. */
  readonly isWanted: boolean;
  /** Whether a key is configured, or the signing program can select a default key. */
  readonly hasKey: boolean;
  /** The key's fingerprint as signature verification reports it, or null if it is unknown before signing. */
  readonly fingerprint: string | null;
  /** Set if the key is known to be unusable, for example because it is locked. */
  readonly problem?: string;
}

/** The keys whose signatures count. */
export interface WantedKeys {
  /** Maps fingerprints to their owners. */
  readonly principals: ReadonlyMap<string, string>;
  /** Keeps git's configured key even if it is not among `principals`. */
  readonly keepsConfiguredKey: boolean;
}

export interface NewCommit {
  readonly message: string;
  /**
   * The exact files to commit. An empty list creates an empty commit. Changes that the operator has staged are left
   * out.
   */
  readonly files: readonly CloneFile[];
  readonly sign: boolean;
  /** A new branch to create and check out for the commit. */
  readonly branch?: string;
}

export interface NewTag {
  /** The tag name without `refs/tags/`. */
  readonly name: string;
  readonly message: string;
  readonly commit: string;
}

export interface Clone {
  /** The top folder of the work tree. */
  readonly folder: string;
  /** A shallow clone lacks older commits and the statements in them. */
  readonly isShallow: boolean;
  readonly status: StatusReader;
  head(): Promise<CloneHead>;
  /** Returns null unless the commit has a regular file of at most 1 MiB at the path. */
  file(commit: string, path: string): Promise<CloneFile | null>;
  /** Returns the regular files of at most 1 MiB that are directly in a folder of the commit. */
  files(commit: string, folder: string): Promise<readonly CloneFile[]>;
  /** Reads a file of the working tree, or returns null if it is missing. Throws CLONE_REFUSED for a symbolic link. */
  readWorktreeFile(path: string): Promise<Uint8Array | null>;
  /** Returns the given paths that are untracked or differ between HEAD, the index and the working tree. */
  listDirtyPaths(paths: readonly string[]): Promise<readonly string[]>;
  /** Lists up to ten commits in HEAD's history that changed the file, newest first. */
  listFileCommits(path: string): Promise<readonly string[]>;
  /**
   * Lists the changes to a folder's files in the history of `commit`, newest first. A merge is compared with each
   * parent.
   */
  history(commit: string, folder: string): Promise<readonly FileChange[]>;
  /** Returns the remote-tracking refs of these branches, or the local branches if no remote has any of them. */
  bases(branches: readonly string[]): Promise<readonly CloneBase[]>;
  /** Returns the best common ancestor, or null if there is none. */
  mergeBase(first: string, second: string): Promise<string | null>;
  /** Returns null for a root commit. */
  firstParent(commit: string): Promise<string | null>;
  /** Also returns false if `ancestor` is not in this clone. */
  descends(commit: string, ancestor: string): Promise<boolean>;
  /**
   * Lists the annotated tags below refs/tags/windlass/, then the commits in the history with a Windlass trailer, newest
   * first.
   */
  statements(commit: string): Promise<readonly CloneObject[]>;
  object(oid: string): Promise<CloneObject | null>;
  /**
   * Describes the key that will sign. If git's configured key is not among `wanted`, the operator's first SSH key that
   * is takes its place, for this clone and the views that `at` returns.
   */
  signing(wanted?: WantedKeys): Promise<SigningConfig>;
  /** Whether a branch with this name can be created. */
  canBranch(name: string): Promise<boolean>;
  /** Creates a file in the working tree. Throws CLONE_REFUSED if the path exists. */
  write(path: string, bytes: Uint8Array): Promise<void>;
  /** Replaces a file that HEAD does not have. Null removes it, also from the index. */
  replaceDraft(path: string, bytes: Uint8Array | null): Promise<void>;
  /** Creates a commit, advances the branch to it and returns its ID. Throws SIGNING_FAILED or CLONE_REFUSED. */
  commit(input: NewCommit): Promise<string>;
  /** Creates a signed annotated tag and returns the tag object's ID. Throws SIGNING_FAILED or CLONE_REFUSED. */
  tag(input: NewTag): Promise<string>;
  /** Lists the refs below a prefix such as `refs/tags/windlass/`, by their names without that prefix. */
  refs(prefix: string): Promise<readonly { readonly name: string; readonly oid: string }[]>;
  /** Points a full ref name at an object, or deletes the ref if `oid` is null. */
  setRef(ref: string, oid: string | null): Promise<void>;
  /** Returns the blob ID of the path in each commit, or null where it is not a file. */
  findBlobs(commits: readonly string[], path: string): Promise<readonly (string | null)[]>;
  /** Moves HEAD's commit to a new branch and checks that out. The old branch goes back to the commit's parent. */
  moveToBranch(name: string): Promise<void>;
  /** Fast-forwards the checked-out branch. Returns false if git refuses, for example to protect local changes. */
  fastForward(commit: string): Promise<boolean>;
  /**
   * Returns a view in which HEAD is detached at `commit`, and whose statements include those in the history of `others`.
   * Its `commit` only writes the object, and changes no ref or file.
   */
  at(commit: string, others?: readonly string[]): Promise<Clone>;
  /** Opens a remote by its name or URL, by default `origin` or the only one. Returns null if the clone has no remote. */
  remote(name?: string): Promise<CloneRemote | null>;
}
