// The interface between the pull request reporter and the parts that each write one section of its comment.
import type { Source } from '../../ports/source.ts';
import type { UnmergedRequest } from '../../state/records/pull-request.ts';
import type { OperationContext } from '../context.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';

export interface SectionInput {
  /** The controller's own context. Its source cannot read an unmerged commit. */
  readonly ctx: OperationContext;
  /** Reads the pull request's commits as well as the tracked branch. What only this source has is untrusted. */
  readonly source: Source;
  /** The accepted revision. */
  readonly snapshot: FleetSnapshot;
  /** The pull request's last commit. */
  readonly head: string;
  /** The commit of the tracked branch that the pull request starts from. */
  readonly base: string;
  /** The paths that differ between `base` and `head`, including removed ones. */
  readonly changedPaths: readonly string[];
  /**
   * Null while the pull request is open. Afterwards it is a commit of the tracked branch that contains the change, and
   * `snapshot` is that commit or a later one.
   */
  readonly mergeCommit: string | null;
  /** True if the pull request was closed without a merge. */
  readonly isClosed?: boolean;
  /** True if `head` is the commit of a merge queue, which gets only a status. */
  readonly isQueued?: boolean;
  readonly signal: AbortSignal;
}

export interface Section {
  /** The comment is edited whenever this changes, so it must not contain the current time or an exact age. */
  readonly markdown: string;
  /** The commit status is the worst state of all sections. A merged pull request is followed while one is pending. */
  readonly state: 'pending' | 'success' | 'failure';
  /** One short line of plain text for the commit status. */
  readonly description: string;
  /** Keeps following a merged pull request although `state` is not pending, because the outcome can still change. */
  readonly isProvisional?: boolean;
  /** Set if a later commit has replaced a part of the change that was never deployed. */
  readonly isSuperseded?: boolean;
  /** Set if the section could not be made because of an error that may be temporary. */
  readonly isIncomplete?: boolean;
  /** Keeps following a closed pull request, because closing it has not settled what the section describes. */
  readonly outlivesClosing?: boolean;
  /** The requests that are not on the tracked branch yet. They are stored for the dashboard. */
  readonly unmergedRequests?: readonly UnmergedRequest[];
}

/** Returns null if the pull request changes nothing that the section covers. It is called at every poll. */
export type SectionProvider = (input: SectionInput) => Promise<Section | null>;

/** Adds a value to a provider's cache, and drops the oldest one above `maxSize`. */
export function remember<T>(cache: Map<string, T>, key: string, value: T, maxSize = 200): T {
  cache.delete(key);
  cache.set(key, value);
  const [oldest] = cache.keys();
  if (cache.size > maxSize && oldest !== undefined) cache.delete(oldest);
  return value;
}
