// The API of Gitea and Forgejo, which follows GitHub's in most fields.
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '../../core/fault.ts';
import type { PullRequest } from '../../ports/forge.ts';
import { PAGE_SIZE } from './api-client.ts';
import { buildStatusBody, containsStatus, parsePullRequest as parseGitHubPullRequest } from './github.ts';
import type { JsonValue } from './json-value.ts';
import { type Platform, readTokenUser } from './platform.ts';

const FIRST_PUSH_WAIT_MS = 30_000;
const FIRST_PUSH_POLL_MS = 250;

export function createPlatform(repository: string): Platform {
  const root = `/repos/${repository}`;
  return {
    buildHeaders: (token) => ({ Authorization: `token ${token}` }),
    requiredAccess: 'the scopes `write:repository`, `write:issue` and `read:user`, and a user with write access',
    repositoryPath: root,
    canWrite(json) {
      const push = json.at('permissions').at('push');
      return push.isAbsent ? null : push.raw === true;
    },
    readUser: (api, signal) => readTokenUser(api, 'login', signal),

    pullRequestsPath: `${root}/pulls`,
    buildOpenQuery: (baseBranch) => ({ state: 'open', base_branch: baseBranch, limit: PAGE_SIZE }),
    recentlyMergedQuery: { state: 'closed', sort: 'recentupdate', limit: 30 },
    buildCommitPullRequestsPath: (commit) => `${root}/commits/${commit}/pull`,
    // Gitea records a push in the background. While the repository counts as empty, its pull requests respond with 404.
    async waitForFirstPush(api, signal) {
      const untilMs = Date.now() + FIRST_PUSH_WAIT_MS;
      while ((await api.send({ path: root, signal })).json.at('empty').raw === true) {
        if (Date.now() > untilMs)
          throw new Fault(
            'FORGE_UNREACHABLE',
            `the forge still reports ${repository} as empty, ${FIRST_PUSH_WAIT_MS / 1000} s after the push`,
          );
        await sleep(FIRST_PUSH_POLL_MS);
      }
    },
    buildCreateBody: ({ headBranch, baseBranch, title, body }) => ({ head: headBranch, base: baseBranch, title, body }),
    parsePullRequest,

    buildCommentList: (number) => ({ path: `${root}/issues/${number}/comments` }),
    buildCommentPath: (_number, id) => `${root}/issues/comments/${id}`,
    commentUpdateMethod: 'PATCH',
    commentAuthorField: 'user',

    async setCommitStatus(api, commit, status, signal) {
      const { json } = await api.send({
        path: `${root}/commits/${commit}/status`,
        query: { limit: PAGE_SIZE },
        signal,
      });
      const statuses = json.at('statuses');
      if (!statuses.isAbsent && containsStatus(statuses.list(), 'status', status)) return;
      await api.send({ method: 'POST', path: `${root}/statuses/${commit}`, body: buildStatusBody(status), signal });
    },
  };
}

function parsePullRequest(json: JsonValue): PullRequest | null {
  const head = json.at('head');
  if (head.at('sha').optionalText() === '') return null;
  const pullRequest = parseGitHubPullRequest(json);
  // `ref` changes to the pull request's own ref once the branch is deleted, but `label` keeps the branch's name.
  const headBranch = head.at('label').optionalText();
  // An AGit pull request (a push to refs/for/) has no branch and needs only read access, so it counts as a fork.
  const isAgit = headBranch === '' || json.at('flow').raw === 1;
  return { ...pullRequest, headBranch, isFork: pullRequest.isFork || isAgit };
}
