// The git repository port. Objects are addressed by ID, and the tracked ref is resolved once per fetch.

import type { Variant } from '../core/render/variant.ts';
import type { Listing } from '../core/state/listing.ts';
import type { FileChange } from './clone.ts';

export interface SourceSpec {
  readonly name: string;
  /** http(s) or ssh URL, or an absolute path of a local repository (bare or with a work tree). */
  readonly url: string;
  /** Branch, tag or full ref; empty for the default. An open source reports its choice here, a tag as a full ref. */
  readonly ref: string;
  /**
   * The configured ref, if it resolved to a tag or to a default branch other than `main`. It is stored so that a
   * restart makes the same choice.
   */
  readonly requestedRef?: string;
}

export interface CommitFacts {
  readonly id: string;
  readonly tree: string;
  readonly parents: readonly string[];
  readonly subject: string;
  readonly author: string;
  readonly committedAtMs: number;
}

/** A raw git object whose bytes were checked against its ID. */
export interface SignedObject {
  readonly oid: string;
  readonly type: 'commit' | 'tag';
  readonly bytes: Uint8Array;
  /** For a tag that no ref has under its own name, the ref that points to it. The index of signed tags sets it. */
  readonly ref?: string | undefined;
}

export interface ListedTag {
  readonly oid: string;
  /** Set only if no ref has the tag's own name: a full ref that points to it, so that verification can refuse it. */
  readonly ref?: string;
}

/** A ref below `refs/tags/windlass/` that a fetch has brought into the mirror. It may be a lightweight tag. */
export interface MirroredTag {
  /** The ref without `refs/tags/`. */
  readonly name: string;
  readonly oid: string;
  /** Whether the repository no longer has a tag of this name. */
  readonly isDeleted: boolean;
}

export type SelectTags = (tags: readonly MirroredTag[]) => Promise<readonly MirroredTag[]>;

export interface SubmodulePin {
  readonly path: string;
  /** As written in `.gitmodules`. */
  readonly url: string;
  readonly commit: string;
}

export interface Source {
  readonly spec: SourceSpec;
  /** Brings the mirror up to date and returns the tip. Throws GIT_*; the mirror stays readable. */
  fetch(signal?: AbortSignal): Promise<string>;
  /** Returns the tip of the last successful fetch without network access, or null before the first one. */
  tip(): Promise<string | null>;
  commit(id: string): Promise<CommitFacts>;
  /** Whether `ancestor` is an ancestor of `descendant` or the same commit. */
  descends(descendant: string, ancestor: string): Promise<boolean>;
  list(commit: string): Promise<Listing>;
  /**
   * Lists a submodule's files at its commit, which it fetches if necessary, so that `blob` can read them. After
   * `waitMs` it throws while the fetch goes on. A failure is tried again after the next `fetch`. Returns null if the
   * source has no access to submodules.
   */
  submodule(pin: SubmodulePin, waitMs?: number): Promise<Listing | null>;
  /** Throws GIT_TOO_LARGE above `maxBytes`. */
  blob(oid: string, maxBytes: number): Promise<Uint8Array>;
  /** A faster way to read many blobs, in order. It may end early, and `blob` then reads the rest or tells why it cannot. */
  streamBlobs(oids: readonly string[], maxBytes: number): AsyncGenerator<Uint8Array> | null;
  /** Returns a raw commit or annotated tag. Throws GIT_OBJECT_MISSING, or GIT_REFUSED for another object type. */
  object(oid: string): Promise<SignedObject>;
  /** Lists the commits that are reachable from `tip` but not from `without`. Throws GIT_TOO_LARGE above `limit`. */
  commitsSince(tip: string, without: string | null, limit: number): Promise<readonly string[]>;
  /** Lists every change to a folder's files in the history of `commit`. A merge is compared with each parent. */
  history(commit: string, folder: string): Promise<readonly FileChange[]>;
  /**
   * Lists the annotated tags below `refs/tags/windlass/` as of the last fetch, if the source was opened with
   * `tags`. The list is never partial: it throws GIT_TOO_LARGE for too many tags, and GIT_UNREACHABLE if they cannot be
   * fetched.
   */
  tags(): Promise<readonly ListedTag[]>;
  /**
   * Asks the repository which tags it still has, because a fetch removes none from the mirror. If some were deleted,
   * `select` gets all the mirror's tags, and returns those to drop.
   */
  dropDeletedTags(select: SelectTags, signal: AbortSignal): Promise<void>;
  /** Protects a commit from garbage collection while a stack uses it. `name` identifies the pin. */
  pin(name: string, commit: string): Promise<void>;
  /** Returns the render overrides of a synthetic commit that was built from an archive, or null if it has none. */
  variant(commit: string): Variant | null;
  /** Paths with uncommitted changes, if the source is a local checkout. */
  listUncommitted(): Promise<readonly string[]>;
  /** Creates a bare repository with the tracked branch at `commit` and the statement tags, without network access. */
  exportTo(folder: string, commit: string): Promise<void>;
  close(): Promise<void>;
}

const refuseChange = (): Promise<never> => Promise.reject(new Error('the source of a pull request is read-only'));

/** The methods of a source that only serves commits and files, and has no mirror of its own to change. */
export const READ_ONLY_METHODS = {
  fetch: refuseChange,
  pin: refuseChange,
  dropDeletedTags: refuseChange,
  exportTo: refuseChange,
  streamBlobs: () => null,
  variant: () => null,
  listUncommitted: async () => [],
  close: async () => {},
} satisfies Partial<Source>;
