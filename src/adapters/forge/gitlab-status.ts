// Sets a commit status on GitLab, where it is a job of one pipeline. A merge request heeds only its head pipeline.
import type { CommitStatus } from '../../ports/forge.ts';
import { type ApiClient, type ApiRequest, PAGE_SIZE } from './api-client.ts';
import type { JsonValue } from './json-value.ts';

const STATES = { pending: 'pending', success: 'success', failure: 'failed' } as const;
/** GitLab refuses to update a pending status, so its text must stay true for as long as it is pending. */
const PENDING_DESCRIPTION = 'See the comment on the merge request';
const PENDING_PUSH_DESCRIPTION = 'Not in effect yet';

interface Target {
  readonly commit: string;
  /** Without it, GitLab takes the commit's newest pipeline, or creates one. */
  readonly pipeline?: { readonly pipeline_id: number; readonly ref: string };
}

export async function setCommitStatus(
  api: ApiClient,
  root: string,
  head: string,
  status: CommitStatus,
  signal?: AbortSignal,
): Promise<void> {
  const state = STATES[status.state];
  const whilePending = status.isPush ? PENDING_PUSH_DESCRIPTION : PENDING_DESCRIPTION;
  const description = state === 'pending' ? whilePending : status.description;
  const { commit, pipeline } = await findTarget(api, root, head, status.pullRequest, signal);
  const isCurrent = (job: JsonValue | undefined): boolean =>
    job?.at('status').raw === state &&
    job.at('description').optionalText() === description &&
    job.at('target_url').optionalText() === (status.url ?? '');
  const findJob = async (name: string): Promise<JsonValue | undefined> => {
    const path = `${root}/repository/commits/${commit}/statuses`;
    const { json } = await api.send({ path, query: { name, ...pipeline, per_page: PAGE_SIZE }, signal });
    // Older versions ignore the pipeline in the query.
    const jobs = json.list().filter((job) => !pipeline || isInPipeline(job, pipeline.pipeline_id));
    return jobs.sort((left, right) => right.at('id').integer() - left.at('id').integer())[0];
  };

  // GitLab refuses a status with the name of a CI job in the same pipeline, and a project may well call a job
  // `windlass`. The status then gets this other name.
  const spareName = `${status.context} (controller)`;
  if (isCurrent(await findJob(status.context))) return;
  const spare = await findJob(spareName);
  if (isCurrent(spare)) return;
  for (const name of spare ? [spareName] : [status.context, spareName]) {
    const request: ApiRequest = {
      method: 'POST',
      path: `${root}/statuses/${commit}`,
      body: { state, name, description, target_url: status.url, ...pipeline },
      accept: [400, 404],
      signal,
    };
    const response = await api.send(request);
    if (response.status < 400) return;
    const message = response.json.at('message');
    if (name !== spareName && !message.at('name').isAbsent) continue;
    if (state === 'pending' && String(message.raw).includes('Cannot transition status')) return;
    // A commit that is on no branch can have no pipeline, and a retry cannot help.
    if (String(message.raw).includes('References for commit')) return;
    throw api.createFault(request, response);
  }
}

const isInPipeline = (job: JsonValue, id: number): boolean => (job.at('pipeline_id').raw ?? id) === id;

/**
 * Chooses the commit and pipeline that get the status. That is the merge request's head pipeline, unless it belongs to
 * a fork or still to an earlier push.
 */
async function findTarget(
  api: ApiClient,
  root: string,
  head: string,
  number: number | undefined,
  signal?: AbortSignal,
): Promise<Target> {
  if (number === undefined) return { commit: head };
  const { json } = await api.send({ path: `${root}/merge_requests/${number}`, signal });
  const current = json.at('head_pipeline');
  const project = json.at('target_project_id').integer();
  if (current.isAbsent || (current.at('project_id').raw ?? project) !== project) return { commit: head };
  const commit = current.at('sha').commit();
  const pipeline = { pipeline_id: current.at('id').integer(), ref: current.at('ref').text() };
  if (commit === head) return { commit, pipeline };
  if (pipeline.ref !== `refs/merge-requests/${number}/merge`) return { commit: head };
  // A merged results pipeline runs on a temporary merge of the head into the target branch.
  const merge = await api.send({ path: `${root}/repository/commits/${commit}`, accept: [404], signal });
  const parents = merge.status === 404 ? [] : merge.json.at('parent_ids').list();
  return parents.some(({ raw }) => raw === head) ? { commit, pipeline } : { commit: head };
}
