// Drafts and signs the next version of the trust policy.

import { draftNextPolicy } from '../../core/trust/policy/next-policy.ts';
import { type PolicyVersion, policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { Detailed } from '../call.ts';
import type { CloneAuthority } from './authority.ts';
import type { CloneService, StatementResult } from './clone-service.ts';

const DEFAULT_LIFETIME_MS = 90 * 24 * 3_600_000;

function findNewestVersion({ policyFiles, policy: effective }: CloneAuthority): PolicyVersion {
  const versions = policyFiles.flatMap((file) => readPolicy(file).version ?? []);
  return versions.reduce((a, b) => (b.version > a.version ? b : a), effective);
}

interface PolicyToSign {
  readonly version: PolicyVersion;
  readonly isCommitted: boolean;
}

/** Reads the policy version from HEAD, or else from the work tree. A draft is committed with the signature. */
async function findVersion(service: CloneService, authority: CloneAuthority, number: number): Promise<PolicyToSign> {
  const path = policyPath(number);
  const committed = authority.policyFiles.find((file) => file.path === path);
  const drafted = await service.clone.readWorktreeFile(path);
  if (committed === undefined && drafted === null)
    throw new UsageError(
      `nothing to sign: version ${number - 1} is in effect and ${path} does not exist\n  help     windlass trust policy new`,
    );
  if (committed !== undefined && (drafted === null || Buffer.compare(committed.bytes, drafted) !== 0))
    throw new UsageError(
      `${path} has uncommitted changes, and only the committed version can be signed\n  help     git restore ${path}; or, if nobody has signed it yet, git commit ${path}`,
    );
  const { version, diagnostics } = readPolicy({ path, bytes: committed?.bytes ?? drafted ?? new Uint8Array() });
  if (version === null) throw Object.assign(new Error('the policy is not valid'), { diagnostics });
  return { version, isCommitted: committed !== undefined };
}

export interface PolicyDraftResult {
  readonly path: string;
  readonly version: number;
  readonly previous: string;
}

export async function writePolicyDraft(service: CloneService, authority: CloneAuthority): Promise<PolicyDraftResult> {
  const newest = findNewestVersion(authority);
  if (newest.version > authority.policy.version)
    throw new UsageError(
      `version ${newest.version} already exists and is not in effect yet\n  help     edit ${policyPath(newest.version)} if nobody has signed it, then: windlass trust policy sign ${newest.version}`,
    );
  const path = policyPath(newest.version + 1);
  const text = draftNextPolicy(newest);
  await service.clone.write(path, Buffer.from(text));

  return { path, version: newest.version + 1, previous: newest.sha256 };
}

/** Throws UsageError unless the version directly follows the one in effect. */
export async function loadPolicyToSign(
  service: CloneService,
  authority: CloneAuthority,
  number: number,
): Promise<PolicyToSign> {
  const current = authority.policy;
  if (number <= current.version)
    throw new UsageError(
      `version ${number} ${number === 1 ? 'needs no signatures: the anchor pins it' : 'is already in effect'}`,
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

export interface SignPolicyInput extends PolicyToSign {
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

/** The details are the clone's trust state with the new signature. */
export async function signPolicyVersion(
  service: CloneService,
  authority: CloneAuthority,
  { version, isCommitted, tag, expiresMs }: SignPolicyInput,
): Promise<Detailed<SignPolicyResult, CloneAuthority>> {
  const number = version.version;
  const nowMs = service.nowMs();
  const name = `windlass/policy/${number}/${service.generateSuffix()}`;
  const policyCommit = tag
    ? ((await service.clone.listFileCommits(policyPath(number)))[0] ?? authority.commit)
    : authority.commit;
  const { oid } = await service.signStatement(authority, {
    type: 'policy',
    subject: version.sha256,
    policy: authority.policy.sha256,
    expiresMs: expiresMs ?? nowMs + DEFAULT_LIFETIME_MS,
    title: `Sign policy version ${number}`,
    ...(isCommitted ? {} : { files: [{ path: policyPath(number), bytes: version.bytes }] }),
    ...(tag ? { tag: { name, commit: policyCommit } } : {}),
  });

  const after = await service.readAuthority();
  const isInEffect = after.policy.sha256 === version.sha256;

  const statement = { ...(await service.verifyPolicySignature(authority, version, oid)), tag: tag ? name : null };
  return {
    result: {
      version: number,
      sha256: version.sha256,
      ...statement,
      inEffect: isInEffect,
      missing: isInEffect ? 0 : (after.drift?.missing ?? 0),
      mayStillSign: isInEffect ? [] : (after.drift?.mayStillSign ?? []),
    },
    details: after,
  };
}
