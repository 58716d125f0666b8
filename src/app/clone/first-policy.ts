// Commits a fleet's first trust policy and its anchor.

import { ANCHOR_PATH, type AnchorHint, formatAnchorHint } from '../../core/trust/anchor-hint.ts';
import { policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import {
  countPeoplePerRequest,
  generateStarterPolicy,
  type StarterAdmin,
} from '../../core/trust/policy/starter-policy.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { RemoteRef } from '../../ports/clone-remote.ts';
import type { Detailed } from '../call.ts';
import type { CloneService } from './clone-service.ts';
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
  if (first !== undefined)
    throw new UsageError(
      `the fleet already has a policy: ${first}\n  help     change it with: windlass trust policy new`,
    );
  const uncommitted = await clone.listDirtyPaths(['trust']);
  if (uncommitted.length > 0)
    throw new UsageError(`${uncommitted.join(', ')} differs from HEAD\n  help     commit or remove it first`);

  const fleet = service.generateFleetId();
  const text = Buffer.from(generateStarterPolicy({ fleet, admins, threshold }));
  const { version, diagnostics } = readPolicy({ path, bytes: text });
  if (version === null) throw Object.assign(new Error('the policy would not be valid'), { diagnostics });
  const signing = await clone.signing();
  const sign = signing.isWanted && signing.hasKey && (signing.format === 'ssh' || signing.format === 'openpgp');
  // The anchor is committed with the policy, so its genesis must be an earlier commit.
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
    ...(forPullRequest && head.branch === ref ? { branch: `trust/init-${service.generateSuffix()}` } : {}),
  });

  return {
    result: {
      commit,
      signed: sign,
      files: [path, ANCHOR_PATH],
      peoplePerRequest: countPeoplePerRequest(admins.length, threshold),
      trust: { deploy: 'none', anchor: hint },
    },
    details: genesis,
  };
}
