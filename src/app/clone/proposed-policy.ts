// Finds a proposed policy version on a remote, so that an admin can sign it without checking out its branch. A proposal
// is a file for the next version of the signing policy, in a branch, pull request or tag of the remote.
import { toSafeLine } from '../../core/escape-text.ts';
import { hashFileBytes, type PolicyVersion, policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { RemoteRef } from '../../ports/clone-remote.ts';
import type { CloneAuthority } from './authority.ts';
import type { CloneService } from './clone-service.ts';

/**
 * The limit on how many different files for the next policy version are read from the remote's refs. Anyone who can
 * push could add any number of such files.
 */
const MAX_PROPOSALS = 50;

export interface ProposedPolicy {
  readonly version: PolicyVersion;
  /** The commits of the remote refs that hold this proposed policy file. */
  readonly commits: readonly string[];
  /** The first remote ref that holds the file. Branches come before other refs. */
  readonly ref: RemoteRef;
}

export const findRemoteBranch = (refs: readonly RemoteRef[], fullName: string): RemoteRef | undefined =>
  refs.find(({ kind, name }) => kind === 'branch' && `refs/heads/${name}` === fullName);

/** Reports whether a remote branch or pull request has the same file for policy version `number` as `commit` has. */
export async function isPolicyPublished(
  { clone }: CloneService,
  refs: readonly RemoteRef[],
  commit: string,
  number: number,
): Promise<boolean> {
  const commits = refs.filter(({ kind }) => kind !== 'tag').map((ref) => ref.commit);
  const [own, ...others] = await clone.findBlobs([commit, ...commits], policyPath(number));
  return own != null && others.includes(own);
}

/**
 * Returns the one valid successor of the policy in `authority`, or null if there is none. Branches take precedence,
 * because pull request refs and tags outlive an abandoned proposal. If `sha256` is given, only files whose digest
 * starts with it count, in any kind of ref.
 */
export async function findProposedPolicy(
  { clone }: CloneService,
  { policy, hint }: CloneAuthority,
  refs: readonly RemoteRef[],
  sha256: string | undefined,
): Promise<ProposedPolicy | null> {
  const path = policyPath(policy.version + 1);
  const sorted = refs.toSorted((a, b) => Number(b.kind === 'branch') - Number(a.kind === 'branch'));
  const blobs = await clone.findBlobs(
    sorted.map(({ commit }) => commit),
    path,
  );
  const proposals: ProposedPolicy[] = [];
  for (const blob of [...new Set(blobs)].filter((oid) => oid !== null).slice(0, MAX_PROPOSALS)) {
    const holders = sorted.filter((_, index) => blobs[index] === blob);
    const ref = holders[0]!;
    const file = await clone.file(ref.commit, path);
    if (file === null || !hashFileBytes(file.bytes).startsWith(sha256 ?? '')) continue;
    const { version } = readPolicy(file);
    if (version?.policy.previous === policy.sha256 && version.policy.fleet === hint.fleet)
      proposals.push({ version, ref, commits: [...new Set(holders.map(({ commit }) => commit))] });
  }
  const onBranches = proposals.filter(({ ref }) => ref.kind === 'branch');
  const candidates = onBranches.length > 0 ? onBranches : proposals;
  if (candidates.length <= 1) return candidates[0] ?? null;
  throw new UsageError(
    [
      `the remote has ${candidates.length} different proposals for ${path}`,
      ...candidates.map(({ version, ref }) => `  ${version.sha256}  ${ref.kind} ${toSafeLine(ref.name)}`),
      '  help     choose one with --sha256 DIGEST',
    ].join('\n'),
  );
}
