// Decides where a new request is pushed, and resumes one whose push or pull request failed.
import { isDeepStrictEqual } from 'node:util';
import { parseDocument } from '../../core/spec/yaml.ts';
import { decodeUtf8 } from '../../core/trust/policy/policy-file.ts';
import { formatAddRequestMessage } from '../../core/trust/request/request-commit.ts';
import { readRequest, requestPath } from '../../core/trust/request/request-file.ts';
import { findRequestRules } from '../../core/trust/request/request-rules.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { CloneService } from './clone-service.ts';
import { findEarlierSignature } from './earlier-signature.ts';
import type { RequestDraft, RequestOptions, SignedRequest } from './new-request.ts';
import type { RemoteFleet } from './remote-fleet.ts';

/** Each ref below this prefix holds the commit of a request that is signed but not completely published. */
const PENDING = 'refs/windlass/pending/';
/**
 * The tolerance when the time flags of a repeated command are compared with a pending request. It allows for the time
 * that passed between reading the flags and signing.
 */
const REVIEW_MS = 5 * 60_000;

export interface Destination {
  readonly branch: string;
  /** The commit that the request's commit goes on top of. */
  readonly parent: string;
}

export const markPending = ({ clone }: CloneService, id: string, commit: string | null): Promise<void> =>
  clone.setRef(`${PENDING}${id}`, commit);

/**
 * A new branch and the tracked branch start from the remote's tip, so that no local commit is deployed along with the
 * request. Any other checked-out branch is pushed as it is, unless it is only behind the remote's.
 */
export async function chooseDestination(
  local: CloneService,
  { remote, refs, branch: tracked, authority }: RemoteFleet,
  { id, bytes, newBranch }: { readonly id: string; readonly bytes: Uint8Array; readonly newBranch: string | undefined },
): Promise<Destination> {
  if (newBranch === undefined) {
    const { branch, commit } = await local.clone.head();
    const name = branch?.replace(/^refs\/heads\//, '') ?? tracked;
    if (name === tracked || commit === null) return { branch: tracked, parent: authority.commit };
    const tip = refs.find((ref) => ref.kind === 'branch' && ref.name === name)?.commit;
    return { branch: name, parent: tip !== undefined && (await local.clone.descends(tip, commit)) ? tip : commit };
  }
  const existing = refs.find(({ kind, name }) => kind === 'branch' && name === newBranch);
  if (existing === undefined && !(await local.clone.canBranch(newBranch)))
    throw new UsageError(`--branch ${newBranch} already exists or is not a valid branch name`);
  if (existing !== undefined && !(await hasFile(local, existing.commit, id, bytes)))
    throw new UsageError(`${remote.name} already has a branch ${newBranch}\n  help     choose another with --branch`);
  return { branch: newBranch, parent: authority.commit };
}

async function hasFile({ clone }: CloneService, commit: string, id: string, bytes: Uint8Array): Promise<boolean> {
  const file = await clone.file(commit, requestPath(id));
  return file !== null && Buffer.compare(file.bytes, bytes) === 0;
}

/** Finds the request that an earlier run of the same command signed. Without a `reason`, any reason matches. */
export async function findPendingRequest(
  fleet: RemoteFleet,
  document: Readonly<Record<string, unknown>>,
  options: RequestOptions & { readonly principal: string | null; readonly skipsMerged: boolean },
): Promise<{ readonly draft: RequestDraft; readonly signed: SignedRequest } | null> {
  const { authority } = fleet;
  for (const { name: id, oid: commit } of await fleet.service.clone.refs(PENDING)) {
    if (options.id !== undefined && options.id !== id) continue;
    const service = await fleet.service.at(commit, [authority.commit]);
    const evaluation = await service.evaluate(authority, id);
    const file = evaluation && readRequest(requestPath(id), evaluation.bytes).file;
    const isDone = options.skipsMerged && (await fleet.service.clone.file(authority.commit, requestPath(id))) !== null;
    if (evaluation === null || file === null || isDone || evaluation.isFinal || evaluation.state === 'refused') {
      await markPending(service, id, null);
      continue;
    }
    const stored = parseDocument(requestPath(id), decodeUtf8(evaluation.bytes) ?? '').parsed?.value as object;
    const { reason, expires, notBefore } = file.request;
    const elapsedMs = service.nowMs() - (evaluation.requester?.datedMs ?? 0);
    if (!isSameTime(options.expiresMs, file.expiresMs, elapsedMs)) continue;
    if (!isSameTime(options.notBefore, file.notBeforeMs, elapsedMs)) continue;
    const wanted = { reason, ...document, expires, ...(options.notBefore === undefined ? {} : { notBefore }) };
    if (!isDeepStrictEqual(JSON.parse(JSON.stringify(stored)), wanted)) continue;
    const principal = options.principal ?? evaluation.requester?.principal ?? null;
    const earlier = await findEarlierSignature(service, authority, evaluation, { type: 'request', principal });
    if (earlier === null) continue;
    const rules = findRequestRules(file.request, authority.policy, authority.anchor.maxLifetimeMs);
    const statement = { oid: commit, tag: null, twinTag: earlier.tag, principal, lacks: null };
    return { draft: { file, bytes: evaluation.bytes, rules }, signed: { service, statement, evaluation } };
  }
  return null;
}

/** Whether a time flag asks for the stored time, either as that instant or as the same duration `elapsedMs` later. */
function isSameTime(wantedMs: number | undefined, storedMs: number | null, elapsedMs: number): boolean {
  if (wantedMs === undefined || wantedMs === storedMs) return true;
  return storedMs !== null && Math.abs(wantedMs - elapsedMs - storedMs) <= REVIEW_MS;
}

export interface BranchUpdate {
  /** The commit to push, or null if the remote already has the request. */
  readonly commit: string | null;
  /** Whether the tracked branch has or had the request. */
  readonly isMerged: boolean;
}

/** If the branch has moved since the request was signed, commits the file again. The signed tag still counts. */
export async function prepareBranch(
  { refs, service, authority }: RemoteFleet,
  { branch, parent }: Destination,
  { file: { id }, bytes }: RequestDraft,
  commit: string,
): Promise<BranchUpdate> {
  const { clone } = service;
  const signedOn = (await clone.firstParent(commit)) ?? parent;
  for (const change of await clone.listFileCommits(requestPath(id)))
    if (!(await clone.descends(signedOn, change)) && (await hasFile(service, change, id, bytes)))
      return { commit: null, isMerged: true };
  const existing = refs.find(({ kind, name }) => kind === 'branch' && name === branch);
  if (existing !== undefined && (await hasFile(service, existing.commit, id, bytes)))
    return { commit: null, isMerged: false };
  const fits = signedOn === parent || (existing === undefined && (await clone.descends(authority.commit, signedOn)));
  if (fits) return { commit, isMerged: false };
  if ((await clone.file(parent, requestPath(id))) !== null)
    throw new UsageError(`${branch} now has another ${requestPath(id)}\n  help     choose another --id`);
  const files = [{ path: requestPath(id), bytes }];
  const added = await (await clone.at(parent)).commit({ message: formatAddRequestMessage(id), files, sign: true });
  return { commit: added, isMerged: false };
}

/** Brings the checked-out branch up to a pushed commit, but only if that adds nothing except the request. */
export async function followPush(local: CloneService, { branch, parent }: Destination, commit: string): Promise<void> {
  const head = await local.clone.head();
  if (head.branch === `refs/heads/${branch}` && head.commit === parent && !head.isBusy)
    await local.clone.fastForward(commit);
}
