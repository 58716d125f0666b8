// The stored record of a pull request that the controller reports on.

export interface FollowedPullRequest {
  readonly number: number;
  readonly headCommit: string;
  readonly headRef: string;
  /** The newest known commit of the tracked branch without the head. After a fast-forward, only this marks the base. */
  readonly branchTip: string;
  /** Null until the pull request is merged. */
  readonly merge: { readonly commit: string; readonly seenAtMs: number } | null;
  /** A comment that exists must be updated even when no section is left. */
  readonly hasComment: boolean;
}
