// Commits a fleet's first trust policy and its anchor.

import { ANCHOR_PATH, type AnchorHint, formatAnchorHint, readAnchorHint } from '../../core/trust/anchor-hint.ts';
import { hashFileBytes, policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import {
  countPeoplePerRequest,
  generateStarterPolicy,
  type StarterAdmin,
} from '../../core/trust/policy/starter-policy.ts';
import { readGitObject } from '../../core/trust/signature/git-object.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { RemoteRef } from '../../ports/clone-remote.ts';
import type { Detailed } from '../call.ts';
import type { Clone, CloneService } from './clone-service.ts';
import { chooseDefaultRef, chooseGenesis, type Genesis } from './genesis.ts';
import { findRemoteBranch } from './proposed-policy.ts';

export interface FirstPolicyInput {
  readonly admins: readonly StarterAdmin[];
  readonly threshold: number;
  readonly environment: string;
  /** The full name of the deployed branch. By default main, or master if only that exists. */
  readonly ref: string | undefined;
  /** The remote's refs, if they were just fetched. */
  readonly remoteRefs?: readonly RemoteRef[] | undefined;
  /** Commits on a new branch if the deployed one is checked out. */
  readonly forPullRequest?: boolean;
}

export interface FirstPolicyResult {
  readonly commit: string;
  readonly signed: boolean;
  readonly files: readonly string[];
  /** How many different people must sign each request, including the requester. */
  readonly peoplePerRequest: number;
  /** The block for the controller's windlass.yaml. */
  readonly trust: { readonly deploy: 'none'; readonly anchor: AnchorHint };
}

/**
 * Commits the first policy and the anchor. If an earlier run committed the same policy and could not publish it, that
 * commit is returned instead.
 */
export async function commitFirstPolicy(
  service: CloneService,
  input: FirstPolicyInput,
): Promise<Detailed<FirstPolicyResult, Genesis>> {
  const { admins, threshold, environment, remoteRefs = [], forPullRequest = false } = input;
  const { clone } = service;
  const head = (await clone.head()).commit === null ? await clone.head() : await service.requireHead();
  const ref = input.ref ?? (await chooseDefaultRef(clone));
  const fetchedTip = findRemoteBranch(remoteRefs, ref)?.commit;
  if (forPullRequest && fetchedTip === undefined && remoteRefs.some(({ kind }) => kind === 'branch'))
    throw new UsageError(
      `cannot open a pull request: the remote has no ${ref}\n  help     pass the deployed branch with --ref, or push it first`,
    );
  const path = policyPath(1);
  const policyFiles = head.commit === null ? [] : await clone.files(head.commit, 'trust/policy');
  const [first] = policyFiles.map((file) => file.path);
  const newBranch = forPullRequest && head.branch === ref ? `trust/init-${service.generateSuffix()}` : undefined;
  const describe = (commit: string, signed: boolean, anchor: AnchorHint): FirstPolicyResult => ({
    commit,
    signed,
    files: [path, ANCHOR_PATH],
    peoplePerRequest: countPeoplePerRequest(admins.length, threshold),
    trust: { deploy: 'none', anchor },
  });
  if (first !== undefined) {
    const earlier = input.remoteRefs && (await findUnpublishedPolicy(clone, { ...input, ref }, fetchedTip));
    if (!earlier)
      throw new UsageError(
        `the fleet already has a policy: ${first}\n  help     change it with: windlass trust policy new`,
      );
    // Left on the deployed branch, the commit would conflict with its own squash at the next pull.
    if (newBranch !== undefined) await clone.moveToBranch(newBranch);
    const { commit, isSigned, hint } = earlier;
    const genesis = { commit: hint.genesis, isOnBranch: fetchedTip !== undefined };
    return { result: describe(commit, isSigned, hint), details: genesis };
  }
  const uncommitted = await clone.listDirtyPaths(['trust']);
  if (uncommitted.length > 0)
    throw new UsageError(`${uncommitted.join(', ')} differs from HEAD\n  help     commit or remove it first`);

  const fleet = service.generateFleetId();
  const text = Buffer.from(generateStarterPolicy({ fleet, admins, threshold }));
  const { version, diagnostics } = readPolicy({ path, bytes: text });
  if (version === null) throw Object.assign(new Error('the policy would not be valid'), { diagnostics });
  const signing = await clone.signing();
  const sign = signing.isWanted && signing.hasKey && (signing.format === 'ssh' || signing.format === 'openpgp');
  // The anchor names a genesis commit, from which all later history must descend. The anchor is committed with the
  // policy, so the genesis must be an earlier commit.
  const parent = head.commit ?? (await clone.commit({ message: 'Begin the fleet\n', files: [], sign }));
  const genesis = await chooseGenesis(clone, parent, ref, fetchedTip);
  const hint: AnchorHint = { fleet, ref, environment, genesis: genesis.commit, policy: version.sha256 };
  const commit = await clone.commit({
    message: `Begin the trust policy\n\nVersion 1 has the SHA-256 ${version.sha256}.\n`,
    files: [
      { path, bytes: text },
      { path: ANCHOR_PATH, bytes: Buffer.from(formatAnchorHint(hint)) },
    ],
    sign,
    ...(newBranch === undefined ? {} : { branch: newBranch }),
  });
  return { result: describe(commit, sign, hint), details: genesis };
}

/** Finds the policy that HEAD's own commit adds and the deployed branch lacks. Throws if it is not the one asked for. */
async function findUnpublishedPolicy(
  clone: Clone,
  { admins, threshold, environment, ref }: FirstPolicyInput,
  fetchedTip: string | undefined,
): Promise<{ readonly commit: string; readonly isSigned: boolean; readonly hint: AnchorHint } | null> {
  const { commit } = await clone.head();
  const parent = commit && (await clone.firstParent(commit));
  if (!commit || !parent) return null;
  const path = policyPath(1);
  const [own, before, published] = await clone.findBlobs([commit, parent, fetchedTip ?? parent], path);
  const [file, anchor] = [await clone.file(commit, path), await clone.file(commit, ANCHOR_PATH)];
  const parsed = anchor && readAnchorHint(anchor.bytes);
  if (before !== null || published === own || !file || !parsed || 'error' in parsed) return null;
  const { hint } = parsed;
  const wanted = hashFileBytes(Buffer.from(generateStarterPolicy({ fleet: hint.fleet, admins, threshold })));
  if (
    wanted !== hashFileBytes(file.bytes) ||
    wanted !== hint.policy ||
    hint.environment !== environment ||
    hint.ref !== ref
  )
    throw new UsageError(
      `commit ${commit.slice(0, 12)} has an unpublished policy with other admins or settings\n  help     repeat the options that it was made with, or drop it with: git reset --keep HEAD~1`,
    );
  const object = await clone.object(commit);
  const read = object && readGitObject('commit', object.bytes, { strict: false });
  return { commit, hint, isSigned: read?.kind === 'parsed' && read.object.signature !== null };
}
