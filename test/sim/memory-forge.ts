// A forge in memory. Assign one to `SimEnvironment.forge` and call `crash()` to give it to the dependencies.

import { Fault } from '../../src/core/fault.ts';
import type { ForgeKind } from '../../src/core/forge/address.ts';
import type { CommitStatus, Forge, ForgeAccess, NewPullRequest, PullRequest } from '../../src/ports/forge.ts';

export class MemoryForge implements Forge {
  kind: ForgeKind = 'gitea';
  repository = 'acme/fleet';
  allowsForks = false;
  hasPipelines = false;
  maxCommentBytes = 60_000;
  /** While this is set, every call throws it. */
  failure: Fault | null = null;
  /** The names of the methods that were called, in order. */
  readonly calls: string[] = [];
  readonly pullRequests = new Map<number, PullRequest>();
  /** The comment bodies of each pull request, by marker. */
  readonly comments = new Map<number, Map<string, string>>();
  /** Every status of each commit, oldest first. */
  readonly statuses = new Map<string, CommitStatus[]>();

  open(fields: Partial<PullRequest> & Pick<PullRequest, 'headCommit'>): PullRequest {
    const number = fields.number ?? this.pullRequests.size + 1;
    const pullRequest: PullRequest = {
      number,
      title: `Change ${number}`,
      author: 'alice',
      state: 'open',
      headRef: `refs/pull/${number}/head`,
      headBranch: `change-${number}`,
      baseBranch: 'main',
      isFork: false,
      mergeCommit: null,
      url: `https://forge.example.test/${this.repository}/pulls/${number}`,
      ...fields,
    };
    this.pullRequests.set(number, pullRequest);
    return pullRequest;
  }

  update(number: number, fields: Partial<PullRequest>): PullRequest {
    return this.open({ ...this.#require(number), ...fields });
  }

  merge(number: number, mergeCommit: string): PullRequest {
    return this.update(number, { state: 'merged', mergeCommit });
  }

  /** The bodies of the comments on a pull request. */
  commentsOn(number: number): string[] {
    return [...(this.comments.get(number)?.values() ?? [])];
  }

  /** The newest status of a commit. */
  statusOf(commit: string): CommitStatus | undefined {
    return this.statuses.get(commit)?.at(-1);
  }

  async listOpenPullRequests(baseBranch: string): Promise<readonly PullRequest[]> {
    this.#record('listOpenPullRequests');
    return [...this.pullRequests.values()]
      .filter((pull) => pull.state === 'open' && pull.baseBranch === baseBranch)
      .reverse();
  }

  async listQueuedMerges() {
    return [];
  }

  async getPullRequest(number: number): Promise<PullRequest | null> {
    this.#record('getPullRequest');
    return this.pullRequests.get(number) ?? null;
  }

  async findMergedPullRequests(commit: string): Promise<readonly PullRequest[]> {
    this.#record('findMergedPullRequests');
    return [...this.pullRequests.values()].filter((pull) => pull.mergeCommit === commit);
  }

  async createPullRequest({ headBranch, baseBranch, title }: NewPullRequest): Promise<PullRequest> {
    this.#record('createPullRequest');
    const existing = [...this.pullRequests.values()].find(
      (pull) => pull.state === 'open' && pull.headBranch === headBranch && pull.baseBranch === baseBranch,
    );
    return existing ?? this.open({ headBranch, baseBranch, title, headCommit: '0'.repeat(40) });
  }

  async upsertComment(number: number, marker: string, body: string): Promise<'created' | 'updated' | 'unchanged'> {
    this.#record('upsertComment');
    this.#require(number);
    const comments = this.comments.get(number) ?? new Map<string, string>();
    const previous = comments.get(marker);
    this.comments.set(number, comments.set(marker, body));
    if (previous === undefined) return 'created';
    return previous === body ? 'unchanged' : 'updated';
  }

  async setCommitStatus(commit: string, status: CommitStatus): Promise<void> {
    this.#record('setCommitStatus');
    const statuses = this.statuses.get(commit) ?? [];
    const previous = statuses.findLast(({ context }) => context === status.context);
    if (previous?.state !== status.state || previous.description !== status.description)
      this.statuses.set(commit, [...statuses, status]);
  }

  async checkAccess(): Promise<ForgeAccess> {
    this.#record('checkAccess');
    return { user: 'windlass', canWrite: true };
  }

  #record(method: string): void {
    this.calls.push(method);
    if (this.failure) throw this.failure;
  }

  #require(number: number): PullRequest {
    const pullRequest = this.pullRequests.get(number);
    if (!pullRequest) throw new Fault('FORGE_REFUSED', `there is no pull request ${number}`);
    return pullRequest;
  }
}
