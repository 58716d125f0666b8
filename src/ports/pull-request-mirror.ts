// The port for reading pull requests. Their objects are kept apart from the source's mirror, so nothing that deploys or
// authorises can read them.
import type { Source } from './source.ts';

export interface PullRequestMirror {
  /**
   * Reads the fetched pull requests as well as the tracked branch. Its own `fetch` and `pin` methods are not usable.
   */
  readonly source: Source;
  /** Makes `commit` readable by fetching `ref`, unless it already is. Throws GIT_*. */
  fetch(ref: string, commit: string, signal: AbortSignal): Promise<void>;
  /** Returns null if the commits have no common ancestor. */
  findMergeBase(a: string, b: string, signal: AbortSignal): Promise<string | null>;
  /** Deletes everything that was fetched. No read may be running. */
  clear(): Promise<void>;
  close(): Promise<void>;
}

/** A commit in a temporary mirror of its own, which `close` deletes. */
export interface FetchedRevision {
  readonly commit: string;
  /** Reads the commit as well as the tracked branch. */
  readonly source: Source;
  close(): Promise<void>;
}

/** `name` is a full commit ID, or a ref as git abbreviates it. Returns null if the source lacks it. Throws GIT_* or USAGE. */
export type FetchRevision = (name: string, signal: AbortSignal) => Promise<FetchedRevision | null>;
