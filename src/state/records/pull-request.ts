// The stored record of a pull request that the controller reports on.
import type { RequestField } from '../../core/request/fields.ts';
import type { RequestSummary } from '../../core/request/summary.ts';

/** A request as the comment describes it, with secrets redacted. It is for display only. */
export interface UnmergedRequest {
  readonly summary: RequestSummary;
  readonly fields: readonly RequestField[];
}

export interface FollowedPullRequest {
  readonly number: number;
  readonly headCommit: string;
  readonly headRef: string;
  /**
   * The newest known commit of the tracked branch that does not contain the pull request's head. After a fast-forward
   * merge, nothing else tells where the pull request's changes begin.
   */
  readonly branchTip: string;
  /** Null until the pull request is merged. */
  readonly merge: { readonly commit: string; readonly seenAtMs: number } | null;
  /** When it was first seen closed without a merge. Absent while it is open. */
  readonly closedAtMs?: number;
  /** Whether Windlass has commented. That comment must be updated even when there is nothing left to report. */
  readonly hasComment: boolean;
  /** The web page, as the forge reports it. */
  readonly url: string;
  /** The requests that the last report found. Absent if there were none. */
  readonly requests?: readonly UnmergedRequest[];
}

/** A commit that reached the tracked branch without a pull request, and whose status can still change. */
export interface FollowedPush {
  readonly commit: string;
  /** The commit of the branch that the controller had before the push. */
  readonly base: string;
  readonly seenAtMs: number;
  /** Set once its status has been `failure`. */
  readonly hasFailed?: boolean;
}
