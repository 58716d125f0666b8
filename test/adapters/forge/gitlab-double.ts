// A double of a GitLab below a sub-path, written from the documentation and the status rules of REST API v4.
import { ForgeDouble, fail, matchRoute, type StoredComment, type StoredPullRequest, USER_IDS } from './forge-double.ts';
import type { Reply, Request } from './loopback-server.ts';

const NOT_FOUND = fail(404, '404 Not found');
const PROJECT_ID = 77;
/** The pipeline that GitLab creates for a status whose commit has none. */
const EXTERNAL_PIPELINE_ID = 1;

const toUser = (username: string) => ({ username, id: USER_IDS[username] });
const toNote = ({ id, author, body }: StoredComment) => ({ id, author: toUser(author), body, system: false });
const toState = ({ state }: StoredPullRequest): string => (state === 'open' ? 'opened' : state);

interface Pipeline {
  readonly id: number;
  readonly sha: string;
  readonly ref: string;
  readonly project_id: number;
  /** The names of its CI jobs. */
  readonly jobs: readonly string[];
  /** The parents of its commit. */
  readonly parents: readonly string[];
}

export class GitLabDouble extends ForgeDouble {
  readonly kind = 'gitlab';
  readonly repository = 'acme/ops/fleet';
  readonly subPath = '/gitlab';

  /** Oldest first. */
  readonly pipelines: Pipeline[] = [];
  readonly #pipelineOfStatus = new Map<number, number | undefined>();

  /** Makes a pipeline the head pipeline of a merge request if its ref is one of that merge request's. */
  startPipeline(fields: Pick<Pipeline, 'sha' | 'ref'> & Partial<Pipeline>): number {
    this.pipelines.push({ id: this.nextId(), project_id: PROJECT_ID, jobs: [], parents: [], ...fields });
    return this.pipelines.at(-1)!.id;
  }

  listInPipeline(id: number): string[] {
    return this.statuses.flatMap((status) =>
      this.#pipelineOfStatus.get(status.id) === id ? `${status.context}: ${status.state}` : [],
    );
  }

  protected route(request: Request, user: string | null, token: string): Reply {
    const { pathname } = request.url;
    const root = '/gitlab/api/v4/projects/acme%2Fops%2Ffleet';
    if (!pathname.startsWith('/gitlab/api/v4/')) return NOT_FOUND;
    if (user === null) return fail(401, '401 Unauthorized');
    if (pathname === '/gitlab/api/v4/user')
      return token === 'anonymous' ? { status: 403, json: { error: 'insufficient_scope' } } : { json: toUser(user) };
    if (!pathname.startsWith(root) || user === 'outsider') return fail(404, '404 Project Not Found');
    if (pathname === root) {
      const permissions = { project_access: null, group_access: { access_level: user === 'reader' ? 20 : 30 } };
      return { json: { id: PROJECT_ID, permissions } };
    }
    return this.#routeProject(request, pathname.slice(root.length), user);
  }

  #routeProject(request: Request, path: string, user: string): Reply {
    const { route, id } = matchRoute(request.method, path);
    const query = request.url.searchParams;
    const body = (request.body['body'] ?? '').trimEnd();
    const pull = this.pullRequests[Number(id) - 1];
    const note = this.comments.find((stored) => stored.id === Number(id));
    const sort = <T>(items: T[]): T[] => (query.get('sort') === 'asc' ? items : items.reverse());
    switch (route) {
      case 'GET /merge_requests': {
        const found = this.pullRequests
          .filter((stored) => toState(stored) === (query.get('state') ?? toState(stored)))
          .filter(({ base }) => base === (query.get('target_branch') ?? base));
        return this.paginate(request, sort(found).map(this.#toMergeRequest), 20);
      }
      case 'GET /merge_requests/:id': {
        const head = this.pipelines.findLast(({ ref }) => ref.startsWith(`refs/merge-requests/${id}/`)) ?? null;
        return pull ? { json: { ...this.#toMergeRequest(pull), head_pipeline: head } } : NOT_FOUND;
      }
      case 'GET /repository/commits/:id':
        return { json: { id, parent_ids: this.pipelines.find(({ sha }) => sha === id)?.parents ?? [] } };
      case 'POST /merge_requests': {
        const { source_branch: branch = '', target_branch: base = '', title = '' } = request.body;
        if (!this.branches.has(branch)) return fail(400, { source_branch: ['does not exist'] });
        if (this.hasOpenPullRequest(branch, base)) return fail(409, ['Another open merge request already exists']);
        return {
          status: 201,
          json: this.#toMergeRequest(this.storePullRequest({ branch, base, title, author: user })),
        };
      }
      case 'GET /repository/commits/:id/merge_requests': {
        const found = this.findByCommit(id);
        return found.length > 0 ? this.paginate(request, found.map(this.#toMergeRequest), 20) : NOT_FOUND;
      }
      case 'GET /merge_requests/:id/notes': {
        const found = this.comments.filter(({ number }) => number === pull?.number);
        return pull ? this.paginate(request, sort(found).map(toNote), 20) : NOT_FOUND;
      }
      case 'POST /merge_requests/:id/notes':
        return pull ? { status: 201, json: toNote(this.storeComment(pull.number, user, body)) } : NOT_FOUND;
      case 'PUT /merge_requests/:id/notes/:id':
        if (!note) return NOT_FOUND;
        return note.author === user ? { json: toNote(Object.assign(note, { body })) } : fail(403, '403 Forbidden');
      case 'DELETE /merge_requests/:id/notes/:id':
        this.comments = this.comments.filter((stored) => stored !== note);
        return note ? { status: 204 } : NOT_FOUND;
      case 'GET /repository/commits/:id/statuses': {
        const found = this.statuses
          .filter(({ commit, context }) => commit === id && context === (query.get('name') ?? context))
          .map(({ id, context, state, description, url }) => ({
            id,
            pipeline_id: this.#pipelineOfStatus.get(id) ?? EXTERNAL_PIPELINE_ID,
            name: context,
            status: state,
            description,
            target_url: url,
          }));
        return this.paginate(request, found, 20);
      }
      case 'POST /statuses/:id':
        return user === 'reader' ? fail(403, '403 Forbidden') : this.#setStatus(id, request.body);
      default:
        return NOT_FOUND;
    }
  }

  /** A status is a job: a pending one is advanced, and a finished one is followed by a new one. */
  #setStatus(commit: string, body: Request['body']): Reply {
    const { state = '', name: context = 'default', description = '', target_url: url = null } = body;
    if (!['pending', 'running', 'success', 'failed', 'canceled', 'skipped'].includes(state))
      return { status: 400, json: { error: 'state does not have a valid value' } };
    if (description.length > 255) return fail(400, { description: ['is too long (maximum is 255 characters)'] });
    const pipeline = this.pipelines.findLast(
      ({ id, sha, ref, project_id }) =>
        sha === commit &&
        project_id === PROJECT_ID &&
        id === Number(body['pipeline_id'] ?? id) &&
        ref === (body['ref'] ?? ref),
    );
    if (!pipeline && body['pipeline_id']) return fail(404, '404 Pipeline for pipeline_id, sha and ref Not Found');
    if (pipeline?.jobs.includes(context)) return fail(400, { name: ['has already been taken'] });
    const ofCommit = this.statuses.filter(
      (status) => status.commit === commit && this.#pipelineOfStatus.get(status.id) === pipeline?.id,
    );
    if (!pipeline && ofCommit.length === 0 && ![...this.branches.values()].includes(commit))
      return fail(404, '404 References for commit Not Found');
    const pending = ofCommit.find((status) => status.context === context && status.state === 'pending');
    if (pending && state === 'pending') return fail(400, 'Cannot transition status via :enqueue from :pending');
    if (pending) Object.assign(pending, { state, description, url });
    else this.statuses.push({ id: this.nextId(), commit, context, state, description, url });
    if (!pending) this.#pipelineOfStatus.set(this.statuses.at(-1)!.id, pipeline?.id);
    return { status: 201, json: { status: state, name: context, description } };
  }

  readonly #toMergeRequest = (pull: StoredPullRequest) => ({
    id: pull.number + 5_000,
    iid: pull.number,
    title: pull.title,
    author: toUser(pull.author),
    state: toState(pull),
    sha: pull.commit,
    // `squash` stands for a squash with the fast-forward method, which makes no merge commit.
    merge_commit_sha: pull.merge?.style === 'merge' ? pull.merge.commit : null,
    squash_commit_sha: pull.merge?.style === 'squash' ? pull.merge.commit : null,
    source_branch: pull.branch,
    target_branch: pull.base,
    source_project_id: pull.isFork ? PROJECT_ID + 1 : PROJECT_ID,
    target_project_id: PROJECT_ID,
    web_url: `${this.url}/${this.repository}/-/merge_requests/${pull.number}`,
  });
}
