// The REST API of github.com and GitHub Enterprise.
import type { CommitStatus, PullRequest } from '../../ports/forge.ts';
import { type ApiClient, PAGE_SIZE } from './api-client.ts';
import type { JsonValue } from './json-value.ts';
import { type ForgeUser, type Platform, readTokenUser } from './platform.ts';

/** Later versions no longer return `merge_commit_sha`. */
const API_VERSION = '2022-11-28';
/** The most entries of a merge queue that GitHub builds at once. */
const MAX_QUEUED_MERGES = 100;

export function createPlatform(repository: string): Platform {
  const root = `/repos/${repository}`;
  return {
    buildHeaders: (token) => ({
      Authorization: `Bearer ${token}`,
      Accept: 'application/vnd.github+json',
      'X-GitHub-Api-Version': API_VERSION,
    }),
    requiredAccess:
      'write access to the repository\'s "Pull requests" and "Commit statuses" and read access to its "Contents", or the classic scope `repo`',
    repositoryPath: root,
    canWrite(json) {
      // For an app's token, every permission is false.
      const permissions = json.at('permissions');
      return permissions.at('pull').raw === true ? permissions.at('push').raw === true : null;
    },
    readUser: async (api, signal) => (await readTokenUser(api, 'login', signal)) ?? readAppUser(api, signal),

    pullRequestsPath: `${root}/pulls`,
    buildOpenQuery: (base) => ({ state: 'open', base, sort: 'created', direction: 'desc', per_page: PAGE_SIZE }),
    recentlyMergedQuery: { state: 'closed', sort: 'updated', direction: 'desc', per_page: 30 },
    buildCommitPullRequestsPath: (commit) => `${root}/commits/${commit}/pulls`,
    buildCreateBody: ({ headBranch, baseBranch, title, body }) => ({ head: headBranch, base: baseBranch, title, body }),
    parsePullRequest,

    async listQueuedMerges(api, baseBranch, signal) {
      const prefix = `heads/gh-readonly-queue/${baseBranch}/pr-`;
      const path = `${root}/git/matching-refs/${prefix.split('/').map(encodeURIComponent).join('/')}`;
      // A refusal counts as an empty queue, so that a token without the "Contents" permission works where no queue is
      // used.
      const { status, json } = await api.send({ path, accept: [403, 404], signal });
      return (status >= 400 ? [] : json.list()).slice(0, MAX_QUEUED_MERGES).flatMap((entry) => {
        const headRef = entry.at('ref').text();
        const number = /^(\d+)(?:-\w+)?$/.exec(headRef.replace(`refs/${prefix}`, ''))?.[1];
        return number ? { number: Number(number), headRef, headCommit: entry.at('object').at('sha').commit() } : [];
      });
    },

    buildCommentList: (number) => ({ path: `${root}/issues/${number}/comments`, query: { per_page: PAGE_SIZE } }),
    buildCommentPath: (_number, id) => `${root}/issues/comments/${id}`,
    commentUpdateMethod: 'PATCH',
    commentAuthorField: 'user',

    async setCommitStatus(api, commit, status, signal) {
      // GitHub allows 1,000 statuses for each commit and context, so an unchanged one is not sent again.
      const path = `${root}/commits/${commit}/status`;
      const { json } = await api.send({ path, query: { per_page: PAGE_SIZE }, signal });
      if (containsStatus(json.at('statuses').list(), 'state', status)) return;
      await api.send({ method: 'POST', path: `${root}/statuses/${commit}`, body: buildStatusBody(status), signal });
    },
  };
}

/** The tokens of apps and of Actions cannot read `/user`, but GraphQL names their bot user. */
async function readAppUser(api: ApiClient, signal?: AbortSignal): Promise<ForgeUser | null> {
  const { json } = await api.send({
    method: 'POST',
    // This resolves to /graphql on github.com, and to /api/graphql on Enterprise Server.
    path: '/../graphql',
    body: { query: '{ viewer { databaseId login } }' },
    accept: [403, 404],
    signal,
  });
  const viewer = json.at('data').at('viewer');
  if (viewer.at('databaseId').isAbsent) return null;
  return { id: viewer.at('databaseId').integer(), name: viewer.at('login').text() };
}

/** Gitea uses the same fields. */
export function parsePullRequest(json: JsonValue): PullRequest {
  const number = json.at('number').integer();
  const [head, base] = [json.at('head'), json.at('base')];
  const isMerged = !json.at('merged_at').isAbsent;
  // Until the pull request is merged, `merge_commit_sha` holds a test merge.
  const mergeCommit = json.at('merge_commit_sha');
  return {
    number,
    title: json.at('title').text(),
    author: json.at('user').at('login').optionalText(),
    state: isMerged ? 'merged' : json.at('state').text() === 'open' ? 'open' : 'closed',
    headCommit: head.at('sha').commit(),
    headRef: `refs/pull/${number}/head`,
    headBranch: head.at('ref').text(),
    baseBranch: base.at('ref').text(),
    isFork: head.at('repo').at('id').raw !== base.at('repo').at('id').integer(),
    mergeCommit: isMerged && mergeCommit.raw ? mergeCommit.commit() : null,
    url: json.at('html_url').webUrl(),
  };
}

export function containsStatus(statuses: readonly JsonValue[], stateField: string, status: CommitStatus): boolean {
  return statuses.some(
    (json) =>
      json.at('context').raw === status.context &&
      json.at(stateField).raw === status.state &&
      json.at('description').optionalText() === status.description &&
      json.at('target_url').optionalText() === (status.url ?? ''),
  );
}

export function buildStatusBody({ state, context, description, url }: CommitStatus): unknown {
  return { state, context, description, target_url: url };
}
