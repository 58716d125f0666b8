// Decides which pull requests and pushes to report on, and stores them, so that a merge is followed up even after a restart.

import { Fault } from '../../core/fault.ts';
import type { RequestSummary } from '../../core/request/summary.ts';
import type { Forge, PullRequest } from '../../ports/forge.ts';
import type { FollowedPullRequest, FollowedPush, UnmergedRequest } from '../../state/records/pull-request.ts';
import type { Dependencies } from '../dependencies.ts';
import { descendsFrom } from '../source/accept-revision.ts';

/** Each commit costs one API call, so only the newest are searched for merges after a long outage. */
const MAX_SEARCHED_COMMITS = 200;
/**
 * How long a push, or a merged or closed pull request, is followed. A limit is needed because its deploy can stay
 * pending forever, for example while a stack is suspended.
 */
const MAX_FOLLOW_MS = 30 * 24 * 3600_000;
const MAX_FOLLOWED_PUSHES = 50;
/**
 * How many of a fetch's new commits get a status. Several pushes between two fetches cannot be told apart, so the
 * newest commit alone is not enough.
 */
const MAX_COMMITS_PER_FETCH = 10;

const toKeyPrefix = (forge: Forge, branch: string): string => `${forge.repository}:${branch}:`;

/** Returns the pull requests that were open when the forge last answered, newest first. */
export function listOpenPullRequests({ forge, source, state }: Dependencies): readonly FollowedPullRequest[] {
  if (!forge) return [];
  const records = state.source.pullRequests.list(toKeyPrefix(forge, source.spec.ref.replace(/^refs\/heads\//, '')));
  return records
    .filter(({ merge, closedAtMs }) => merge === null && closedAtMs === undefined)
    .sort((a, b) => b.number - a.number);
}

/** Lists the requests in open pull requests that can still run. Anyone can write an unsigned one, so those are left out. */
export const listProposedRequests = (
  deps: Dependencies,
): readonly (RequestSummary & { readonly pullRequest: number })[] =>
  listOpenPullRequests(deps).flatMap(({ number, requests = [] }) =>
    requests
      .filter(
        ({ summary }) =>
          summary.requester !== null && ['awaitingApprovals', 'ready', 'scheduled'].includes(summary.state),
      )
      .map(({ summary }) => ({ ...summary, pullRequest: number })),
  );

export class PullRequestFollower {
  readonly #deps: Dependencies;
  readonly #forge: Forge;
  readonly #branch: string;
  /** Keeps the records apart if the state directory is later used with another repository or branch. */
  readonly #key: string;

  constructor(deps: Dependencies, forge: Forge, branch: string) {
    this.#deps = deps;
    this.#forge = forge;
    this.#branch = branch;
    this.#key = toKeyPrefix(forge, branch);
  }

  /**
   * Returns the open pull requests, and the merged and closed ones until they are deleted. `tip` is the accepted
   * commit.
   */
  async list(tip: string, signal: AbortSignal): Promise<readonly FollowedPullRequest[]> {
    const { pullRequests, pullRequestScans } = this.#deps.state.source;
    const scanned = pullRequestScans.get(this.#key) ?? tip;
    // Stored before the first API call, so that merges during an outage are found later.
    if (pullRequestScans.get(this.#key) === null) pullRequestScans.put(this.#key, tip);
    // The open pull requests are listed before the search for merges, because a forge may move the branch before it
    // marks the pull request as merged.
    const open = (await this.#forge.listOpenPullRequests(this.#branch, signal)).filter((pull) => this.#isWanted(pull));
    for (const pull of open) {
      const isInTip = await this.#isIn(tip, pull.headCommit);
      this.#store(pull, isInTip ? (this.#get(pull.number)?.branchTip ?? scanned) : tip);
    }
    await this.#findMerges(scanned, tip, signal);
    const openNumbers = new Set(open.map(({ number }) => number));
    const nowMs = this.#deps.clock.nowMs();
    for (const record of pullRequests.list(this.#key)) {
      const { number, merge, closedAtMs, branchTip } = record;
      const endedAtMs = merge?.seenAtMs ?? closedAtMs;
      if (endedAtMs !== undefined) {
        if (nowMs - endedAtMs > MAX_FOLLOW_MS) this.delete(number);
      } else if (!openNumbers.has(number)) {
        const pull = await this.#forge.getPullRequest(number, signal);
        // The rebased commits may have been scanned before the forge attributed them to the pull request.
        if (pull && (await this.#mayBeRebased(pull, tip))) await this.#findMerges(branchTip, tip, signal);
        if (this.#get(number)?.merge) continue;
        if (pull && pull.state !== 'closed' && this.#isWanted(pull)) this.#store(pull, branchTip);
        else if (pull?.state === 'closed' && record.hasComment)
          pullRequests.put(this.#key + number, { ...record, closedAtMs: nowMs });
        else this.delete(number);
      }
    }
    return pullRequests.list(this.#key).toSorted((a, b) => b.number - a.number);
  }

  /** Call this before the first comment is written. */
  markCommented(number: number): void {
    const record = this.#get(number);
    if (record && !record.hasComment)
      this.#deps.state.source.pullRequests.put(this.#key + number, { ...record, hasComment: true });
  }

  storeRequests(number: number, requests: readonly UnmergedRequest[]): void {
    const record = this.#get(number);
    if (record && JSON.stringify(record.requests ?? []) !== JSON.stringify(requests))
      this.#deps.state.source.pullRequests.put(this.#key + number, { ...record, requests });
  }

  delete(number: number): void {
    this.#deps.state.source.pullRequests.delete(this.#key + number);
  }

  /** Returns the direct pushes that `list` has found, oldest first. */
  listPushes(): readonly FollowedPush[] {
    const { state, clock } = this.#deps;
    return (state.source.pushes.get(this.#key) ?? []).filter(
      ({ seenAtMs }) => clock.nowMs() - seenAtMs <= MAX_FOLLOW_MS,
    );
  }

  /** Replaces the stored record of a pushed commit. If `push` is null, the commit is no longer followed. */
  updatePush(commit: string, push: FollowedPush | null): void {
    const pushes = this.listPushes().flatMap((known) => (known.commit === commit ? (push ?? []) : known));
    this.#deps.state.source.pushes.put(this.#key, pushes);
  }

  #addPush(commit: string, base: string): void {
    const { state, clock } = this.#deps;
    const others = this.listPushes().filter((known) => known.commit !== commit);
    state.source.pushes.put(
      this.#key,
      [...others, { commit, base, seenAtMs: clock.nowMs() }].slice(-MAX_FOLLOWED_PUSHES),
    );
  }

  /** Finds the pull requests that were opened and merged between two polls. The other new commits are direct pushes. */
  async #findMerges(scanned: string, tip: string, signal: AbortSignal): Promise<void> {
    if (scanned === tip) return;
    const { source, state } = this.#deps;
    const commits: string[] = [];
    // After an accepted rewrite of the history, the new commits cannot be told from the old ones.
    let commit = (await descendsFrom(this.#deps, tip, scanned)) ? tip : undefined;
    while (commit && commits.length < MAX_SEARCHED_COMMITS && !(await source.descends(scanned, commit))) {
      commits.unshift(commit);
      commit = (await source.commit(commit)).parents[0];
    }
    let branchTip = commit ?? scanned;
    // After a rewrite of the history, report on the tip, which may still show the status from when it was refused.
    if (commits.length === 0) this.#addPush(tip, (await source.commit(tip)).parents[0] ?? tip);
    for (const candidate of commits) {
      const merged: PullRequest[] = [];
      for (const pull of await this.#forge.findMergedPullRequests(candidate, signal))
        if (pull.mergeCommit === candidate || (await this.#mayBeRebased(pull, tip)))
          merged.push({ ...pull, mergeCommit: candidate });
      for (const pull of merged) if (this.#isWanted(pull)) this.#store(pull, branchTip);
      if (merged.length === 0 && commits.slice(-MAX_COMMITS_PER_FETCH).includes(candidate))
        this.#addPush(candidate, branchTip);
      if (merged.length === 0) continue;
      branchTip = candidate;
      state.source.pullRequestScans.put(this.#key, candidate);
    }
    state.source.pullRequestScans.put(this.#key, tip);
  }

  /** Whether the forge reports a fast-forward to a head that the branch lacks, as GitLab does after its own rebase. */
  async #mayBeRebased({ mergeCommit, headCommit }: PullRequest, tip: string): Promise<boolean> {
    return mergeCommit === headCommit && !(await this.#isIn(tip, headCommit));
  }

  #isWanted({ baseBranch, isFork }: PullRequest): boolean {
    return baseBranch === this.#branch && (!isFork || this.#forge.allowsForks);
  }

  async #isIn(tip: string, commit: string): Promise<boolean> {
    try {
      // This read fails at once for most unmerged commits, which saves a walk through the history.
      await this.#deps.source.commit(commit);
      return await this.#deps.source.descends(tip, commit);
    } catch (error) {
      if (error instanceof Fault && (error.code === 'GIT_OBJECT_MISSING' || error.code === 'GIT_REFUSED')) return false;
      throw error;
    }
  }

  #get(number: number): FollowedPullRequest | null {
    return this.#deps.state.source.pullRequests.get(this.#key + number);
  }

  #store({ number, headCommit, headRef, mergeCommit, url }: PullRequest, branchTip: string): void {
    const stored = this.#get(number);
    // A recorded merge changes only when a later commit of the branch turns out to be its rebased head.
    if (stored?.merge && (mergeCommit === null || mergeCommit === stored.merge.commit)) return;
    const { closedAtMs: _reopened, ...kept } = stored ?? { hasComment: false, closedAtMs: undefined };
    const merge = mergeCommit === null ? null : { commit: mergeCommit, seenAtMs: this.#deps.clock.nowMs() };
    const record = { ...kept, number, headCommit, headRef, branchTip, merge, url };
    if (JSON.stringify(record) !== JSON.stringify(stored))
      this.#deps.state.source.pullRequests.put(this.#key + number, record);
  }
}
