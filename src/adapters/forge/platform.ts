// What an adapter must know about one kind of forge. Everything that they have in common is in http-forge.ts.
import type { CommitStatus, NewPullRequest, PullRequest, QueuedMerge } from '../../ports/forge.ts';
import type { ApiClient, ApiConventions, ApiRequest } from './api-client.ts';
import type { JsonValue } from './json-value.ts';

export interface ForgeUser {
  readonly id: number;
  readonly name: string;
}

export interface Platform extends ApiConventions {
  readonly repositoryPath: string;
  /** Reads from the API's repository object whether the token may push. Returns null if the object does not tell. */
  canWrite(repository: JsonValue): boolean | null;
  /** Returns null if the token may not read its own user. */
  readUser(api: ApiClient, signal?: AbortSignal): Promise<ForgeUser | null>;

  readonly pullRequestsPath: string;
  /** The query for open pull requests, newest first. */
  buildOpenQuery(baseBranch: string): NonNullable<ApiRequest['query']>;
  /** The query for one page that contains the most recently merged pull requests. */
  readonly recentlyMergedQuery: NonNullable<ApiRequest['query']>;
  /** The path that returns the pull request of a commit, or a list of them. */
  buildCommitPullRequestsPath(commit: string): string;
  /** For a forge that takes pull requests only some time after the repository's first push. */
  waitForFirstPush?(api: ApiClient, signal?: AbortSignal): Promise<void>;
  buildCreateBody(request: NewPullRequest): unknown;
  /** Returns null while the pull request has no head commit. */
  parsePullRequest(json: JsonValue): PullRequest | null;
  listQueuedMerges?(api: ApiClient, baseBranch: string, signal?: AbortSignal): Promise<readonly QueuedMerge[]>;

  /** The request that lists the comments, oldest first. A POST to its path adds one. */
  buildCommentList(number: number): ApiRequest;
  buildCommentPath(number: number, id: number): string;
  readonly commentUpdateMethod: 'PATCH' | 'PUT';
  /** The field of a comment that holds its author. */
  readonly commentAuthorField: string;

  /** Set if a commit status belongs to one pipeline, and so must be set again for each new pipeline. */
  readonly hasPipelines?: true;
  setCommitStatus(api: ApiClient, commit: string, status: CommitStatus, signal?: AbortSignal): Promise<void>;
}

/** Reads `/user`, which all forges have. */
export async function readTokenUser(
  api: ApiClient,
  nameField: string,
  signal?: AbortSignal,
): Promise<ForgeUser | null> {
  const { status, json } = await api.send({ path: '/user', accept: [403], signal });
  return status === 403 ? null : { id: json.at('id').integer(), name: json.at(nameField).text() };
}
