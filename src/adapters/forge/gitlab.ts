// The REST API of GitLab, which calls pull requests "merge requests" and comments "notes".
import type { PullRequest } from '../../ports/forge.ts';
import { PAGE_SIZE } from './api-client.ts';
import { setCommitStatus } from './gitlab-status.ts';
import type { JsonValue } from './json-value.ts';
import { type Platform, readTokenUser } from './platform.ts';

const DEVELOPER_ACCESS_LEVEL = 30;

export function createPlatform(repository: string): Platform {
  const root = `/projects/${encodeURIComponent(repository)}`;
  const mergeRequests = `${root}/merge_requests`;
  return {
    // Unlike PRIVATE-TOKEN, this header also works for the OAuth tokens of credential helpers.
    buildHeaders: (token) => ({ Authorization: `Bearer ${token}` }),
    requiredAccess: 'the scope `api` and the role Developer, or Maintainer to set a status on a protected branch',
    repositoryPath: root,
    canWrite(json) {
      const levels = ['project_access', 'group_access']
        .map((key) => json.at('permissions').at(key).at('access_level').raw)
        .filter((level) => typeof level === 'number');
      return levels.length === 0 ? null : Math.max(...levels) >= DEVELOPER_ACCESS_LEVEL;
    },
    readUser: (api, signal) => readTokenUser(api, 'username', signal),

    pullRequestsPath: mergeRequests,
    buildOpenQuery: (baseBranch) => ({
      state: 'opened',
      target_branch: baseBranch,
      order_by: 'created_at',
      sort: 'desc',
      per_page: PAGE_SIZE,
    }),
    recentlyMergedQuery: { state: 'merged', order_by: 'updated_at', sort: 'desc', per_page: 30 },
    buildCommitPullRequestsPath: (commit) => `${root}/repository/commits/${commit}/merge_requests`,
    buildCreateBody: ({ headBranch, baseBranch, title, body }) => ({
      source_branch: headBranch,
      target_branch: baseBranch,
      title,
      description: body,
    }),
    parsePullRequest,

    buildCommentList: (number) => ({
      path: `${mergeRequests}/${number}/notes`,
      query: { order_by: 'created_at', sort: 'asc', per_page: PAGE_SIZE },
    }),
    buildCommentPath: (number, id) => `${mergeRequests}/${number}/notes/${id}`,
    commentUpdateMethod: 'PUT',
    commentAuthorField: 'author',

    hasPipelines: true,
    setCommitStatus: (api, commit, status, signal) => setCommitStatus(api, root, commit, status, signal),
  };
}

function parsePullRequest(json: JsonValue): PullRequest | null {
  if (json.at('sha').isAbsent) return null;
  const number = json.at('iid').integer();
  const state = json.at('state').text();
  const headCommit = json.at('sha').commit();
  // A fast-forward merge has no merge commit: the branch then points at the squashed commit or at the head.
  const merged = [json.at('merge_commit_sha'), json.at('squash_commit_sha')].find((field) => field.raw);
  return {
    number,
    title: json.at('title').text(),
    author: json.at('author').at('username').optionalText(),
    // The fourth state, `locked`, lasts while a merge is in progress.
    state: state === 'merged' || state === 'closed' ? state : 'open',
    headCommit,
    headRef: `refs/merge-requests/${number}/head`,
    headBranch: json.at('source_branch').text(),
    baseBranch: json.at('target_branch').text(),
    isFork: json.at('source_project_id').raw !== json.at('target_project_id').integer(),
    mergeCommit: state === 'merged' ? (merged?.commit() ?? headCommit) : null,
    url: json.at('web_url').webUrl(),
  };
}
