// Reads the fleet as its remote has it, and finds a request there, without touching the checkout.

import { Fault } from '../../core/fault.ts';
import { ANCHOR_PATH, readAnchorHint } from '../../core/trust/anchor-hint.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { parseRequestPath, requestPath } from '../../core/trust/request/request-file.ts';
import type { Clone } from '../../ports/clone.ts';
import { type CloneRemote, FETCHED, type RemoteRef } from '../../ports/clone-remote.ts';
import type { CloneAuthority } from './authority.ts';
import type { CloneRequestEvaluation, CloneService } from './clone-service.ts';

/**
 * The most different files that are read for one request ID. Anyone who can open a pull request can add one, and each
 * costs two git processes.
 */
const MAX_VERSIONS = 20;
/**
 * The most commits with the same request file that are searched for signatures. Once a request is merged, every later
 * branch has it too.
 */
const MAX_COMMITS = 50;

export interface RemoteFleet {
  readonly remote: CloneRemote;
  readonly refs: readonly RemoteRef[];
  /** The branch that the controller tracks, without `refs/heads/`. */
  readonly branch: string;
  /** A `CloneService` whose HEAD is the tip of the tracked branch. */
  readonly service: CloneService;
  /** The anchor and the policy at the tip of the tracked branch. Those of an unmerged branch are never used. */
  readonly authority: CloneAuthority;
}

/**
 * One version of a request file. Branches, pull requests and tags may hold different files under the same request ID.
 */
export interface RequestVersion {
  readonly sha256: string;
  readonly bytes: Uint8Array;
  /** The commits that have this version of the request file. The first is the one to sign on. */
  readonly commits: readonly string[];
  readonly places: readonly string[];
  /** False if no remote branch has this version, but only tags, pull request refs or the local checkout. */
  readonly isOnBranch: boolean;
  readonly isInPullRequest: boolean;
}

export async function fetchFleet(local: CloneService, remote: CloneRemote): Promise<RemoteFleet> {
  const refs = await remote.fetch();
  const branches = refs.filter(({ kind }) => kind === 'branch');
  const name = await findTrackedBranch(local.clone, branches);
  const tip = branches.find((branch) => branch.name === name)?.commit;
  if (name === null || tip === undefined || (await readTrackedBranch(local.clone, tip)) !== name)
    throw new Fault(
      'CLONE_REFUSED',
      `${remote.name}/${name ?? 'main'} has no ${ANCHOR_PATH} for that branch; run \`windlass trust init --admin NAME=KEY-FILE\`, and push or merge its commit first`,
    );
  const service = await local.at(tip);
  return { remote, refs, branch: name, service, authority: await service.readAuthority() };
}

async function readTrackedBranch(clone: Clone, commit: string): Promise<string | null> {
  const file = await clone.file(commit, ANCHOR_PATH);
  const parsed = file === null ? null : readAnchorHint(file.bytes);
  return parsed !== null && 'hint' in parsed ? parsed.hint.ref.replace(/^refs\/heads\//, '') : null;
}

/**
 * Finds the branch that the controller tracks, which the anchor names. The checkout may be older than the anchor, so
 * the remote's `main` and `master` are tried after HEAD.
 */
export async function findTrackedBranch(clone: Clone, branches: readonly RemoteRef[]): Promise<string | null> {
  const { commit: head } = await clone.head();
  const usual = branches.filter(({ name }) => name === 'main' || name === 'master').map(({ commit }) => commit);
  for (const commit of [...(head === null ? [] : [head]), ...usual]) {
    const name = await readTrackedBranch(clone, commit);
    if (name !== null) return name;
  }
  return null;
}

/** Lists every different file with this ID: on branches, in pull requests, under its request tags and at HEAD. */
export async function findRequestVersions(
  local: CloneService,
  { remote, refs, branch, service }: RemoteFleet,
  id: string,
): Promise<readonly RequestVersion[]> {
  const select = (matches: (ref: RemoteRef) => boolean, describe: (name: string) => string) =>
    refs.filter(matches).map(({ kind, name, commit }) => ({ commit, place: describe(name), kind }));
  const describeBranch = (name: string): string => `${remote.name}/${name}`;
  const { commit: head } = await local.clone.head();
  const holders = [
    ...select(({ kind, name }) => kind === 'branch' && name === branch, describeBranch),
    // The requester's tag comes before other branches, to which anyone may have added commits.
    ...select(
      ({ kind, name }) => kind === 'tag' && name.startsWith(`windlass/request/${id}/`),
      () => "the request's tag",
    ),
    ...select(({ kind, name }) => kind === 'branch' && name !== branch, describeBranch),
    ...select(
      ({ kind }) => kind === 'pull',
      (number) => `pull request ${number}`,
    ),
    ...(head === null ? [] : [{ commit: head, place: 'your checkout', kind: 'local' }]),
  ];
  const path = requestPath(id);
  const blobs = await local.clone.findBlobs(
    holders.map(({ commit }) => commit),
    path,
  );
  const [lastChange] = await service.clone.listFileCommits(path);
  const versions: RequestVersion[] = [];
  for (const blob of [...new Set(blobs)].filter((oid) => oid !== null).slice(0, MAX_VERSIONS)) {
    const same = holders.filter((_, index) => blobs[index] === blob);
    const commits = await preferDescendant(local.clone, [...new Set(same.map(({ commit }) => commit))], lastChange);
    const file = await local.clone.file(commits[0]!, path);
    if (file === null) continue;
    versions.push({
      sha256: hashFileBytes(file.bytes),
      bytes: file.bytes,
      commits,
      places: [...new Set(same.map(({ place }) => place))],
      isOnBranch: same.some(({ kind }) => kind === 'branch'),
      isInPullRequest: same.some(({ kind }) => kind === 'pull'),
    });
  }
  return versions;
}

/** The returned service works on the commit that has the request. */
export async function evaluateVersion(
  local: CloneService,
  { authority }: RemoteFleet,
  { commits }: RequestVersion,
  id: string,
): Promise<{ readonly service: CloneService; readonly evaluation: CloneRequestEvaluation }> {
  const service = await local.at(commits[0]!, [authority.commit, ...commits.slice(1, MAX_COMMITS)]);
  const evaluation = await service.evaluate(authority, id);
  if (evaluation === null) throw new Error(`${requestPath(id)} is not in ${commits[0]}`);
  return { service, evaluation };
}

/**
 * Moves a commit that descends from `change`, the request file's last change on the tracked branch, to the front. If
 * the request was removed there, a signature counts only on a commit that follows the removal.
 */
async function preferDescendant(
  clone: Clone,
  commits: readonly string[],
  change: string | undefined,
): Promise<readonly string[]> {
  if (change === undefined) return commits;
  for (const commit of commits)
    if (await clone.descends(commit, change)) return [commit, ...commits.filter((other) => other !== commit)];
  return commits;
}

/** Lists the IDs on the tracked branch and in request tags. */
export async function listRemoteRequestIds({ refs, service, authority }: RemoteFleet): Promise<readonly string[]> {
  const files = await service.clone.files(authority.commit, 'requests');
  const tagged = refs.flatMap(({ kind, name }) =>
    kind === 'tag' ? (/^windlass\/request\/([^/]+)\//.exec(name)?.[1] ?? []) : [],
  );
  return [...new Set([...files.flatMap(({ path }) => parseRequestPath(path) ?? []), ...tagged])];
}

/** The ref in the clone that points to the tip of the tracked branch. */
export const getFetchedRef = ({ branch }: RemoteFleet): string => `${FETCHED}/branch/${branch}`;
