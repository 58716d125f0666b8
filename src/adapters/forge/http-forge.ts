// Implements the Forge port for every kind of forge, and loads only the platform that is used.
import type { ForgeAddress, ForgeKind } from '../../core/forge/address.ts';
import type { CommitStatus, Forge, ForgeAccess, NewPullRequest, PullRequest, QueuedMerge } from '../../ports/forge.ts';
import { redactor } from '../process/redact.ts';
import { ApiClient, type ApiOptions, type ApiRequest } from './api-client.ts';
import { CommentWriter } from './comment-writer.ts';
import type { JsonValue } from './json-value.ts';
import type { Platform } from './platform.ts';

export interface ForgeOptions extends ForgeAddress, ApiOptions {
  readonly allowsForks: boolean;
}

const PLATFORMS: Record<ForgeKind, () => Promise<{ createPlatform(repository: string): Platform }>> = {
  github: () => import('./github.ts'),
  gitlab: () => import('./gitlab.ts'),
  gitea: () => import('./gitea.ts'),
  forgejo: () => import('./gitea.ts'),
};

const MAX_OPEN_PULL_REQUESTS = 1_000;
/**
 * The size limits for texts, each the lowest among all forges. GitHub's 65,536 characters for a comment must also hold
 * the hidden marker by which Windlass finds the comment again.
 */
const MAX_COMMENT_BYTES = 65_000;
const MAX_DESCRIPTION_BYTES = 140;
const MAX_TITLE_BYTES = 255;

/** Does not contact the forge. */
export async function openForge(options: ForgeOptions): Promise<Forge> {
  const { createPlatform } = await PLATFORMS[options.kind]();
  return new HttpForge(options, createPlatform(options.repository));
}

class HttpForge implements Forge {
  readonly kind: ForgeKind;
  readonly repository: string;
  readonly allowsForks: boolean;
  readonly hasPipelines: boolean;
  readonly maxCommentBytes = MAX_COMMENT_BYTES;
  readonly #platform: Platform;
  readonly #api: ApiClient;
  readonly #comments: CommentWriter;

  constructor(options: ForgeOptions, platform: Platform) {
    this.kind = options.kind;
    this.repository = options.repository;
    this.allowsForks = options.allowsForks;
    this.hasPipelines = platform.hasPipelines === true;
    this.#platform = platform;
    this.#api = new ApiClient(options, platform);
    this.#comments = new CommentWriter(this.#api, platform, options.readToken);
  }

  async listOpenPullRequests(baseBranch: string, signal?: AbortSignal): Promise<readonly PullRequest[]> {
    const request = { path: this.#platform.pullRequestsPath, query: this.#platform.buildOpenQuery(baseBranch), signal };
    // An item appears on two pages if a pull request is opened between the two requests.
    const found = new Map<number, PullRequest>();
    for await (const json of this.#api.list(request)) {
      const pullRequest = this.#platform.parsePullRequest(json);
      // Older versions of Gitea ignore the branch in the query.
      if (pullRequest?.baseBranch === baseBranch) found.set(pullRequest.number, pullRequest);
      if (found.size === MAX_OPEN_PULL_REQUESTS) break;
    }
    return [...found.values()];
  }

  async listQueuedMerges(baseBranch: string, signal?: AbortSignal): Promise<readonly QueuedMerge[]> {
    return (await this.#platform.listQueuedMerges?.(this.#api, baseBranch, signal)) ?? [];
  }

  async getPullRequest(number: number, signal?: AbortSignal): Promise<PullRequest | null> {
    const path = `${this.#platform.pullRequestsPath}/${number}`;
    const { status, json } = await this.#api.send({ path, accept: [404], signal });
    if (status !== 404) return this.#platform.parsePullRequest(json);
    // A token that has lost its access gets 404 too. Listing pull requests throws in that case, so that it is not
    // mistaken for a missing pull request.
    await this.#listRecentlyMerged(signal);
    return null;
  }

  async findMergedPullRequests(commit: string, signal?: AbortSignal): Promise<readonly PullRequest[]> {
    const parse = (items: readonly JsonValue[]): PullRequest[] =>
      items.flatMap((json) => this.#platform.parsePullRequest(json) ?? []);
    const path = this.#platform.buildCommitPullRequestsPath(commit);
    const { status, json } = await this.#api.send({ path, accept: [404, 422], signal });
    const related = status >= 400 ? [] : parse(Array.isArray(json.raw) ? json.list() : [json]);
    const found = related.filter(({ mergeCommit, headCommit }) => mergeCommit === commit || mergeCommit === headCommit);
    if (found.length > 0) return found;
    // Recently merged pull requests are searched as a fallback. GitHub documents the lookup by commit only for the
    // default branch, and older versions of Gitea do not have it.
    return parse(await this.#listRecentlyMerged(signal)).filter(({ mergeCommit }) => mergeCommit === commit);
  }

  async createPullRequest(fields: NewPullRequest, signal?: AbortSignal): Promise<PullRequest> {
    await this.#platform.waitForFirstPush?.(this.#api, signal);
    const request: ApiRequest = {
      method: 'POST',
      path: this.#platform.pullRequestsPath,
      body: this.#platform.buildCreateBody({
        ...fields,
        title: toOneLine(fields.title, MAX_TITLE_BYTES),
        body: truncate(fields.body, MAX_COMMENT_BYTES),
      }),
      accept: [409, 422],
      signal,
    };
    const response = await this.#api.send(request);
    const pullRequest =
      (response.status < 400 ? this.#platform.parsePullRequest(response.json) : null) ??
      (await this.listOpenPullRequests(fields.baseBranch, signal)).find(
        ({ headBranch, isFork }) => headBranch === fields.headBranch && !isFork,
      );
    if (!pullRequest) throw this.#api.createFault(request, response);
    return pullRequest;
  }

  async upsertComment(number: number, marker: string, body: string, signal?: AbortSignal) {
    return this.#comments.upsert(number, marker, truncate(body, MAX_COMMENT_BYTES), signal);
  }

  async setCommitStatus(commit: string, status: CommitStatus, signal?: AbortSignal): Promise<void> {
    // GitHub refuses a description with a character that takes four bytes.
    const description = toOneLine(status.description, MAX_DESCRIPTION_BYTES).replace(/[\u{10000}-\u{10ffff}]/gu, '?');
    await this.#platform.setCommitStatus(this.#api, commit, { ...status, description }, signal);
  }

  async checkAccess(signal?: AbortSignal): Promise<ForgeAccess> {
    const { json } = await this.#api.send({ path: this.#platform.repositoryPath, signal });
    await this.#listRecentlyMerged(signal);
    const user = await this.#platform.readUser(this.#api, signal);
    return { user: user?.name ?? null, canWrite: this.#platform.canWrite(json) };
  }

  async #listRecentlyMerged(signal?: AbortSignal): Promise<readonly JsonValue[]> {
    const { pullRequestsPath: path, recentlyMergedQuery: query } = this.#platform;
    return (await this.#api.send({ path, query, signal })).json.list();
  }
}

/** Redacts first, because a truncated secret would no longer be recognised. */
function truncate(text: string, maxBytes: number): string {
  const bytes = Buffer.from(redactor.redact(text));
  if (bytes.length <= maxBytes) return bytes.toString();
  // A streaming decoder holds back a character that was cut in the middle.
  return `${new TextDecoder().decode(bytes.subarray(0, maxBytes - 3), { stream: true })}...`;
}

const toOneLine = (text: string, maxBytes: number): string => truncate(text, maxBytes).replace(/\s+/g, ' ').trim();
