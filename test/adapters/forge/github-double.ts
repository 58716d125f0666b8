// A double of GitHub Enterprise Server, written from the documentation of REST API version 2022-11-28.
import { ForgeDouble, fail, matchRoute, type StoredComment, type StoredPullRequest, USER_IDS } from './forge-double.ts';
import type { Reply, Request } from './loopback-server.ts';

const NOT_FOUND = fail(404, 'Not Found');
const REPOSITORY_ID = 77;

const invalid = (message: string): Reply => ({
  status: 422,
  json: { message: 'Validation Failed', errors: [{ code: 'custom', message }] },
});
const toUser = (login: string) => ({ login, id: USER_IDS[login] });
const toComment = ({ id, author, body }: StoredComment) => ({ id, user: toUser(author), body });

export class GitHubDouble extends ForgeDouble {
  readonly kind = 'github';
  readonly repository = 'acme/fleet';
  readonly subPath = '';

  protected route(request: Request, user: string | null, token: string): Reply {
    const { pathname } = request.url;
    const root = `/api/v3/repos/${this.repository}`;
    if (!request.headers['user-agent']) return fail(403, 'Request forbidden by administrative rules');
    if (!pathname.startsWith('/api/v3/') && pathname !== '/api/graphql') return NOT_FOUND;
    if (user === null) return { ...fail(401, 'Bad credentials'), headers: { 'x-github-enterprise-version': '3.17.0' } };
    if (pathname === '/api/graphql') return { json: { data: { viewer: { login: user, databaseId: USER_IDS[user] } } } };
    if (pathname === '/api/v3/user')
      return token === 'anonymous' ? fail(403, 'Resource not accessible by integration') : { json: toUser(user) };
    if (!pathname.startsWith(root) || user === 'outsider') return NOT_FOUND;
    if (pathname === root) {
      const isApp = token === 'anonymous';
      return { json: { id: REPOSITORY_ID, permissions: { pull: !isApp, push: !isApp && user !== 'reader' } } };
    }
    return this.#routeRepository(request, pathname.slice(root.length), user);
  }

  #routeRepository(request: Request, path: string, user: string): Reply {
    const { route, id } = matchRoute(request.method, path);
    const query = request.url.searchParams;
    const { body = '' } = request.body;
    const pull = this.pullRequests[Number(id) - 1];
    const comment = this.comments.find((stored) => stored.id === Number(id));
    if (body.length > 65_536) return invalid('Body is too long (maximum is 65536 characters)');
    const prefix = /^\/git\/matching-refs\/heads\/(.*)/.exec(path)?.[1];
    if (prefix !== undefined) {
      const found = [...this.branches].filter(([name]) => name.startsWith(prefix));
      return { json: found.map(([name, sha]) => ({ ref: `refs/heads/${name}`, object: { sha } })) };
    }
    switch (route) {
      case 'GET /pulls': {
        const found = this.pullRequests
          .filter(({ state }) => (state === 'open') === ((query.get('state') ?? 'open') === 'open'))
          .filter(({ base }) => base === (query.get('base') ?? base));
        return this.paginate(request, found.reverse().map(this.#toPullRequest), 30);
      }
      case 'GET /pulls/:id':
        return pull ? { json: this.#toPullRequest(pull) } : NOT_FOUND;
      case 'POST /pulls': {
        const { head: branch = '', base = '', title = '' } = request.body;
        if (!this.branches.has(branch)) return invalid('head is invalid');
        if (this.hasOpenPullRequest(branch, base)) return invalid(`A pull request already exists for acme:${branch}.`);
        return { status: 201, json: this.#toPullRequest(this.storePullRequest({ branch, base, title, author: user })) };
      }
      case 'GET /commits/:id/pulls': {
        const found = this.findByCommit(id);
        if (found.length === 0) return fail(422, `No commit found for SHA: ${id}`);
        const visible = found.filter(({ state, base }) => state === 'open' || base === 'main');
        return this.paginate(request, visible.map(this.#toPullRequest), 30);
      }
      case 'GET /issues/:id/comments': {
        const found = this.comments.filter(({ number }) => number === pull?.number);
        return pull ? this.paginate(request, found.map(toComment), 30) : NOT_FOUND;
      }
      case 'POST /issues/:id/comments':
        return pull ? { status: 201, json: toComment(this.storeComment(pull.number, user, body)) } : NOT_FOUND;
      case 'PATCH /issues/comments/:id':
        // Write access allows editing anyone's comment.
        return comment ? { json: toComment(Object.assign(comment, { body })) } : NOT_FOUND;
      case 'GET /commits/:id/status': {
        const ofCommit = this.statuses.filter(({ commit }) => commit === id);
        const statuses = [...new Map(ofCommit.map((status) => [status.context, status])).values()].map(
          ({ context, state, description, url }) => ({ context, state, description, target_url: url }),
        );
        return { json: { sha: id, total_count: statuses.length, statuses } };
      }
      case 'POST /statuses/:id':
        return user === 'reader' ? fail(403, 'Resource not accessible') : this.#createStatus(id, request.body);
      default:
        return NOT_FOUND;
    }
  }

  #createStatus(commit: string, body: Request['body']): Reply {
    const { state = '', context = 'default', description = '', target_url: url = null } = body;
    if (!['error', 'failure', 'pending', 'success'].includes(state))
      return invalid('state is not included in the list');
    if (description.length > 140) return invalid('description is too long (maximum is 140 characters)');
    if (/[\u{10000}-\u{10ffff}]/u.test(description)) return invalid("description doesn't accept 4-byte Unicode");
    this.statuses.push({ id: this.nextId(), commit, context, state, description, url });
    return { status: 201, json: { state, context, description } };
  }

  readonly #toPullRequest = (pull: StoredPullRequest) => ({
    id: pull.number + 5_000,
    number: pull.number,
    title: pull.title,
    user: toUser(pull.author),
    state: pull.state === 'open' ? 'open' : 'closed',
    merged_at: pull.merge ? '2025-01-01T00:00:00Z' : null,
    // Before the merge, this is the test merge.
    merge_commit_sha: pull.merge?.commit ?? 'e'.repeat(40),
    // A deleted fork has no repository.
    head: { ref: pull.branch, sha: pull.commit, repo: pull.isFork ? null : { id: REPOSITORY_ID } },
    base: { ref: pull.base, repo: { id: REPOSITORY_ID } },
    html_url: `${this.url}/${this.repository}/pull/${pull.number}`,
  });
}
