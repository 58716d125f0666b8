// The API of the server that hosts the repository: pull requests, comments and commit statuses. It only informs
// people. Nothing that it returns authorises anything, and all of its text is untrusted.

import type { ForgeKind } from '../core/forge/address.ts';

/** A pull request, which GitLab calls a merge request. */
export interface PullRequest {
  /** The number within the repository (GitLab's `iid`). */
  readonly number: number;
  readonly title: string;
  /** The author's user name. */
  readonly author: string;
  readonly state: 'open' | 'merged' | 'closed';
  readonly headCommit: string;
  /** The ref in the base repository from which to fetch `headCommit`, such as `refs/pull/7/head`. */
  readonly headRef: string;
  /** Branch names, without `refs/heads/`. */
  readonly headBranch: string;
  readonly baseBranch: string;
  /** Whether the head is anything but a branch of this repository. This is also true for a deleted fork. */
  readonly isFork: boolean;
  /**
   * The newest commit that the merge added to the base branch. It is null unless the state is `merged`. After a
   * fast-forward, GitLab gives `headCommit` even if it has rebased that commit.
   */
  readonly mergeCommit: string | null;
  /** The web page. */
  readonly url: string;
}

/** The commit with which a merge queue tries a pull request on top of those ahead of it. */
export type QueuedMerge = Pick<PullRequest, 'number' | 'headCommit' | 'headRef'>;

export interface NewPullRequest {
  readonly headBranch: string;
  readonly baseBranch: string;
  readonly title: string;
  readonly body: string;
}

export interface CommitStatus {
  /** A status replaces the previous one with the same context. */
  readonly context: string;
  readonly state: 'pending' | 'success' | 'failure';
  /** One line. It is shortened to 140 characters. */
  readonly description: string;
  readonly url?: string;
  /** The number of the pull request that must show the status. Only a forge with pipelines needs it. */
  readonly pullRequest?: number;
  /** Set for a direct push, which has no comment to refer to. */
  readonly isPush?: true;
}

export interface ForgeAccess {
  /** The token's user name, or null for a token that has no user, such as a GitHub App's. */
  readonly user: string | null;
  /** Whether the user may write to the repository, or null if the forge does not report it. */
  readonly canWrite: boolean | null;
}

/**
 * Every method throws FORGE_UNREACHABLE, FORGE_RATE_LIMITED (with `data.retryAfterMs`), FORGE_DENIED or FORGE_REFUSED.
 * No method waits or retries. While a rate limit lasts, calls fail at once without contacting the forge.
 */
export interface Forge {
  readonly kind: ForgeKind;
  /** The repository's path, such as `acme/fleet`. */
  readonly repository: string;
  /** Whether the settings allow previews of pull requests from forks. The lists contain them either way. */
  readonly allowsForks: boolean;
  /** Whether a status belongs to one pipeline, and so must be set again whenever the pull request gets a new one. */
  readonly hasPipelines: boolean;
  /** The longest comment body, in UTF-8 bytes. A longer one is truncated. */
  readonly maxCommentBytes: number;
  /** Returns the open pull requests into a branch, newest first, and at most 1,000. */
  listOpenPullRequests(baseBranch: string, signal?: AbortSignal): Promise<readonly PullRequest[]>;
  /** Returns the entries of the branch's merge queue, at most 100. Only GitHub has one. */
  listQueuedMerges(baseBranch: string, signal?: AbortSignal): Promise<readonly QueuedMerge[]>;
  /** Returns null if the repository is readable and has no such pull request. */
  getPullRequest(number: number, signal?: AbortSignal): Promise<PullRequest | null>;
  /**
   * Returns the merged pull requests whose `mergeCommit` is `commit`, and the fast-forwarded ones to which the forge
   * attributes that commit.
   */
  findMergedPullRequests(commit: string, signal?: AbortSignal): Promise<readonly PullRequest[]>;
  /** Returns the open pull request between the two branches if there already is one. */
  createPullRequest(request: NewPullRequest, signal?: AbortSignal): Promise<PullRequest>;
  /**
   * Creates or updates the one comment that the token's user wrote with this marker. The marker is a name of letters,
   * digits and `:._/-`, which is stored as an HTML comment above `body`.
   */
  upsertComment(
    number: number,
    marker: string,
    body: string,
    signal?: AbortSignal,
  ): Promise<'created' | 'updated' | 'unchanged'>;
  /** Does nothing if the commit already has this status. */
  setCommitStatus(commit: string, status: CommitStatus, signal?: AbortSignal): Promise<void>;
  /** Reads the repository and its pull requests, and changes nothing. */
  checkAccess(signal?: AbortSignal): Promise<ForgeAccess>;
}
