// Drafts and signs the next version of the trust policy.

import { ANCHOR_PATH } from '../../core/trust/anchor-hint.ts';
import { type Amendment, amendPolicy } from '../../core/trust/policy/amend-policy.ts';
import { diffPolicies } from '../../core/trust/policy/describe-policy.ts';
import { draftNextPolicy } from '../../core/trust/policy/next-policy.ts';
import type { PolicyDrift } from '../../core/trust/policy/policy-chain.ts';
import { type PolicyVersion, policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { RemoteRef } from '../../ports/clone-remote.ts';
import type { Detailed } from '../call.ts';
import { type CloneAuthority, findEffectivePolicy } from './authority.ts';
import type { CloneService, StatementResult } from './clone-service.ts';
import { findProposedPolicy, findRemoteBranch } from './proposed-policy.ts';
import { findTrackedBranch } from './remote-fleet.ts';

const DEFAULT_LIFETIME_MS = 90 * 24 * 3_600_000;

function findNewestVersion({ policyFiles, policy: effective }: CloneAuthority): PolicyVersion {
  const versions = policyFiles.flatMap((file) => readPolicy(file).version ?? []);
  return versions.reduce((a, b) => (b.version > a.version ? b : a), effective);
}

interface PolicyCandidate {
  readonly version: PolicyVersion;
  readonly isCommitted: boolean;
}

/** Reads the policy version from HEAD, or else from the work tree. A draft is committed with the signature. */
async function findVersion(service: CloneService, authority: CloneAuthority, number: number): Promise<PolicyCandidate> {
  const path = policyPath(number);
  const committed = authority.policyFiles.find((file) => file.path === path);
  const drafted = await service.clone.readWorktreeFile(path);
  if (committed === undefined && drafted === null)
    throw new UsageError(
      `nothing to sign: version ${number - 1} is in effect and ${path} does not exist\n  help     windlass trust policy new; to sign a pushed proposal, pass --push`,
    );
  if (committed !== undefined && (drafted === null || Buffer.compare(committed.bytes, drafted) !== 0))
    throw new UsageError(
      `${path} has uncommitted changes, and only the committed version can be signed\n  help     git restore ${path}; or, if nobody has signed it yet, git commit ${path}`,
    );
  const version = requireValidPolicy(path, committed?.bytes ?? drafted ?? new Uint8Array());
  return { version, isCommitted: committed !== undefined };
}

function requireValidPolicy(path: string, bytes: Uint8Array): PolicyVersion {
  const { version, diagnostics } = readPolicy({ path, bytes });
  if (version === null) throw Object.assign(new Error('the policy is not valid'), { diagnostics });
  return version;
}

export interface PolicyDraftResult {
  readonly path: string;
  readonly version: number;
  readonly previous: string;
}

/** An amendment is made to the uncommitted draft if there is one, so that no earlier edit is lost. */
export async function writePolicyDraft(
  service: CloneService,
  authority: CloneAuthority,
  amendment: Amendment | null,
): Promise<Detailed<PolicyDraftResult, ReturnType<typeof amendPolicy> | null>> {
  const newest = findNewestVersion(authority);
  if (newest.version > authority.policy.version)
    throw new UsageError(
      `version ${newest.version} already exists and is not in effect yet\n  help     if the admins have signed it, get their tags: git fetch --tags\n           or edit ${policyPath(newest.version)} if nobody has signed it, then: windlass trust policy sign ${newest.version}`,
    );
  const path = policyPath(newest.version + 1);
  const result = { path, version: newest.version + 1, previous: newest.sha256 };
  const bytes = Buffer.from(draftNextPolicy(newest));
  if (amendment === null) {
    await service.clone.write(path, bytes);
    return { result, details: null };
  }
  const hasDraft = (await service.clone.readWorktreeFile(path)) !== null;
  const base = hasDraft
    ? (await loadNextVersion(service, authority, result.version)).version
    : requireValidPolicy(path, bytes);
  const details = amendPolicy(base, amendment);
  if (!hasDraft && diffPolicies(newest.policy, details.draft.policy).length === 0)
    throw new UsageError(
      `nothing to change: version ${newest.version} already has these admins, keys and thresholds\n  help     for a draft to edit by hand, run: windlass trust policy new`,
    );
  if (hasDraft) await service.clone.replaceDraft(path, details.draft.bytes);
  else await service.clone.write(path, details.draft.bytes);
  return { result, details };
}

/** Whether the clone has a signature tag for this version, although the checkout lacks the version itself. */
export async function hasUnmergedVersion(
  { clone }: CloneService,
  { commit }: CloneAuthority,
  number: number,
): Promise<boolean> {
  const header = `\ntag windlass/policy/${number}/`;
  return (await clone.statements(commit)).some(
    ({ type, bytes }) => type === 'tag' && Buffer.from(bytes).includes(header),
  );
}

/** Throws UsageError unless the version directly follows the one in effect. */
async function loadNextVersion(
  service: CloneService,
  authority: CloneAuthority,
  number: number,
): Promise<PolicyCandidate> {
  const current = authority.policy;
  if (number <= current.version)
    throw new UsageError(
      `version ${number} ${number === 1 ? 'needs no signatures: the anchor pins it' : 'is already in effect; to renew its signatures, pass --tag or --push'}`,
    );
  if (number > current.version + 1)
    throw new UsageError(`sign version ${current.version + 1} first: version ${current.version} is in effect`);
  const { version, isCommitted } = await findVersion(service, authority, number);
  if (version.policy.previous !== current.sha256)
    throw new UsageError(
      `${policyPath(number)} does not follow version ${current.version}\n  help     previous must be ${current.sha256}`,
    );
  if (version.policy.fleet !== authority.hint.fleet)
    throw new UsageError(
      `${policyPath(number)} belongs to another fleet\n  help     fleet must be ${authority.hint.fleet}`,
    );

  return { version, isCommitted };
}

export interface PolicyToSign extends PolicyCandidate {
  /** The service to sign with. If the policy version comes from the remote, the service leaves the checkout alone. */
  readonly service: CloneService;
  /** The anchor and the policy version that precedes the one to sign. */
  readonly authority: CloneAuthority;
  /** The remote ref that holds the version, unless it is in the checkout. */
  readonly from?: RemoteRef;
}

export interface PolicySelection {
  /** By default, the version after the one in effect. */
  readonly number: number | undefined;
  /** A prefix of the digest that the file must have. */
  readonly sha256: string | undefined;
  /** Allows a version that is already in effect, whose signatures a new controller may need again. */
  readonly mayRenew: boolean;
  /** The remote's refs, if they were just fetched. They are searched if the checkout lacks the version. */
  readonly remoteRefs: readonly RemoteRef[] | undefined;
}

export async function loadPolicyToSign(service: CloneService, selection: PolicySelection): Promise<PolicyToSign> {
  const toSign = await selectVersion(service, selection);
  const { version, sha256 } = toSign.version;
  if (!sha256.startsWith(selection.sha256 ?? ''))
    throw new UsageError(
      `${policyPath(version)} has the digest ${sha256}, not ${selection.sha256}\n  help     update your branch, or switch to the deployed one and pass --push`,
    );
  return toSign;
}

async function selectVersion(service: CloneService, selection: PolicySelection): Promise<PolicyToSign> {
  const { remoteRefs, sha256 } = selection;
  const local = await readLocalAuthority(service, remoteRefs ?? []);
  const localPath = policyPath(selection.number ?? local.policy.version + 1);
  const deployed = findRemoteBranch(remoteRefs ?? [], local.hint.ref);
  const isRemote = deployed !== undefined && (await service.clone.readWorktreeFile(localPath)) === null;
  // The anchor and the current admins come from the deployed branch, because the branch that proposes the new policy
  // could have changed them.
  const base = isRemote ? await service.at(deployed.commit) : service;
  const authority = isRemote ? await base.readAuthority() : local;
  const number = selection.number ?? authority.policy.version + 1;
  if (selection.mayRenew && number > 1 && number <= authority.policy.version)
    return { ...(await loadRenewal(authority, number)), service: base, ...(isRemote ? { from: deployed } : {}) };
  if (!isRemote || number !== authority.policy.version + 1)
    return { ...(await loadNextVersion(base, authority, number)), service: base, authority };
  const proposal = await findProposedPolicy(service, authority, remoteRefs ?? [], sha256);
  if (proposal === null)
    throw new UsageError(
      `nothing to sign: neither this checkout nor the remote has a valid ${policyPath(number)}${sha256 === undefined ? '' : ` with the digest ${sha256}`}\n  help     ask its author to push it, or draft it: windlass trust policy new`,
    );
  const view = await service.at(deployed.commit, proposal.commits);
  return { version: proposal.version, isCommitted: true, service: view, authority, from: proposal.ref };
}

/**
 * Reads the anchor and the policy from the checkout. If the checkout has no anchor yet, they come from the remote's
 * tracked branch.
 */
async function readLocalAuthority(service: CloneService, remoteRefs: readonly RemoteRef[]): Promise<CloneAuthority> {
  const { clone } = service;
  const { commit } = await clone.head();
  if (commit !== null && (await clone.file(commit, ANCHOR_PATH)) !== null) return service.readAuthority();
  const branches = remoteRefs.filter(({ kind }) => kind === 'branch');
  const name = await findTrackedBranch(clone, branches);
  const tip = branches.find((branch) => branch.name === name)?.commit;
  return (tip === undefined ? service : await service.at(tip)).readAuthority();
}

/**
 * Loads a policy version that has already taken effect, in order to sign it again. A clone verifies the chain from
 * version 1, so its policy files up to the effective version are all genuine.
 */
async function loadRenewal(authority: CloneAuthority, number: number): Promise<Omit<PolicyToSign, 'service'>> {
  const [policy, version] = [number - 1, number].map(
    (wanted) => readPolicy(authority.policyFiles.find(({ path }) => path === policyPath(wanted))!).version!,
  ) as [PolicyVersion, PolicyVersion];
  const signers = await loadPolicySigners(policy, authority.anchor.revoked);
  return { version, isCommitted: true, authority: { ...authority, policy, signers } };
}

export interface SignPolicyInput {
  /** Signs with a tag only, instead of a commit and a tag. */
  readonly tag: boolean;
  readonly expiresMs: number | undefined;
}

export interface SignPolicyResult extends StatementResult {
  readonly version: number;
  readonly sha256: string;
  readonly inEffect: boolean;
  readonly missing: number;
  readonly mayStillSign: readonly string[];
}

/**
 * Signs a policy version. The reply's `details` say what the version still needs to take effect, or are null if it is
 * in effect.
 */
export async function signPolicyVersion(
  { service, authority, version, isCommitted, from }: PolicyToSign,
  { tag, expiresMs }: SignPolicyInput,
): Promise<Detailed<SignPolicyResult, PolicyDrift | null>> {
  const { clone } = service;
  const number = version.version;
  const file = { path: policyPath(number), bytes: version.bytes };
  const name = service.generateTagName('policy', String(number));
  const target = from?.commit ?? (await clone.listFileCommits(file.path))[0] ?? authority.commit;
  const { oid } = await service.signStatement(authority, {
    type: 'policy',
    subject: version.sha256,
    policy: authority.policy.sha256,
    expiresMs: expiresMs ?? service.nowMs() + DEFAULT_LIFETIME_MS,
    title: `Sign policy version ${number}`,
    ...(isCommitted ? {} : { files: [file] }),
    ...(tag ? { tag: { name, commit: target } } : { twinTag: name }),
  });

  const files = [...authority.policyFiles.filter(({ path }) => path !== file.path), file];
  const statements = await clone.statements((await service.requireHead()).commit);
  const { policy, drift } = await findEffectivePolicy(service.nowMs(), authority.anchor, files, statements);
  const isInEffect = policy !== null && policy.version >= number;

  return {
    result: {
      version: number,
      sha256: version.sha256,
      ...(await service.verifyPolicySignature(authority, version, oid)),
      tag: tag ? name : null,
      ...(tag ? {} : { twinTag: name }),
      inEffect: isInEffect,
      missing: isInEffect ? 0 : (drift?.missing ?? 0),
      mayStillSign: isInEffect ? [] : (drift?.mayStillSign ?? []),
    },
    details: isInEffect ? null : drift,
  };
}
