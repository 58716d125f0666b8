// Finds the policy version in effect at each commit, so that a permission is only usable after the commit that grants
// it.
import { computeBlobOid } from '../../core/blob-oid.ts';
import {
  findPolicySignatures,
  meetsPolicyThresholds,
  type PolicySignature,
} from '../../core/trust/policy/historical-signatures.ts';
import { type PolicyVersion, policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import { getStatementCommit } from '../../core/trust/statement-commit.ts';
import type { Dependencies } from '../dependencies.ts';
import type { PolicySnapshot } from './policy-snapshot.ts';
import { readStatementsUpToLimit } from './statement-index.ts';

/** A larger policy file is invalid. */
const MAX_POLICY_BYTES = 1024 * 1024;

/** A policy version that came into effect within the range of commits that is being verified. */
interface NewVersion {
  readonly version: PolicyVersion;
  readonly before: PolicyVersion;
  /** The blob ID of the policy file. */
  readonly file: string;
  readonly proofs: readonly PolicySignature[];
}

/**
 * Returns a lookup from a commit in `range` to the version in effect at its parents, or null if that is unreadable. In
 * doubt, the older version applies. Statements outside the range count as earlier than all its commits. A tag
 * has the position of the commit that it points to.
 */
export async function loadPolicyHistory(
  deps: Dependencies,
  { chain, scan, anchor, tip }: PolicySnapshot,
  range: ReadonlySet<string>,
  accepted: string | null,
): Promise<(commit: string) => Promise<PolicyVersion | null>> {
  const { effective } = chain;
  const newVersions: NewVersion[] = [];
  let baseline = effective;
  while (baseline !== null && baseline.version > 1) {
    // Derive the blob ID from the content, so that removing the file from the tip cannot hide when it was added.
    const file = computeBlobOid(baseline.bytes);
    const wasAccepted = accepted !== null && (await findPolicyBlob(deps, accepted, baseline)) === file;
    const entries = scan.entries.filter((entry) => entry.isPolicy && entry.subjects.includes(baseline?.sha256 ?? ''));
    const inRange = entries.filter(({ oid }) => range.has(oid));
    const before = await readPreviousVersion(deps, tip, baseline);
    if (
      wasAccepted &&
      (before === null || (await readSignatures(deps, inRange, anchor, before, baseline)).length === 0)
    )
      break;
    if (before === null) {
      baseline = null;
      break;
    }
    const outOfRange = inRange.length === 0 ? [] : entries.filter(({ oid }) => !range.has(oid));
    newVersions.unshift({
      version: baseline,
      before,
      file,
      proofs: await readSignatures(deps, [...inRange, ...outOfRange], anchor, before, baseline),
    });
    baseline = before;
  }
  if (newVersions.length === 0) return async () => baseline;

  const signingCommits = new Set(
    newVersions.flatMap(({ proofs: signatures }) => signatures.map(({ oid }) => oid)).filter((oid) => range.has(oid)),
  );
  const reached = await mapSigningAncestors(deps, range, signingCommits);
  return async (commit) => {
    const { parents } = await deps.source.commit(commit);
    const seen = new Set(parents.flatMap((parent) => [...(reached.get(parent) ?? [])]));
    let version = baseline;
    for (const candidate of newVersions) {
      const signatures = candidate.proofs.filter(({ oid }) => !range.has(oid) || seen.has(oid));
      const hasLaterSignatures = signatures.length < candidate.proofs.length;
      if (
        !(await containsVersion(deps, parents, candidate)) ||
        (hasLaterSignatures && !meetsPolicyThresholds(candidate.before, candidate.version, signatures))
      )
        break;
      version = candidate.version;
    }
    return version;
  };
}

/** The `oid` of each result is the statement's commit, so that a signed commit and its tag have the same position. */
async function readSignatures(
  deps: Dependencies,
  entries: PolicySnapshot['scan']['entries'],
  anchor: PolicySnapshot['anchor'],
  before: PolicyVersion,
  next: PolicyVersion,
): Promise<readonly PolicySignature[]> {
  if (entries.length === 0) return [];
  const objects = await readStatementsUpToLimit(deps, entries);
  const commits = new Map([...objects].map(([oid, object]) => [oid, getStatementCommit(object)]));
  const proofs = await findPolicySignatures(anchor, [...objects.values()], before, next);
  return proofs.map((proof) => ({ ...proof, oid: commits.get(proof.oid) ?? proof.oid }));
}

const findPolicyBlob = async (
  { source }: Dependencies,
  commit: string,
  { version }: PolicyVersion,
): Promise<string | null> =>
  (await source.list(commit)).entries.find(({ path }) => path === policyPath(version))?.oid ?? null;

async function containsVersion(
  deps: Dependencies,
  commits: readonly string[],
  { version, file }: NewVersion,
): Promise<boolean> {
  for (const commit of commits) if ((await findPolicyBlob(deps, commit, version)) === file) return true;
  return false;
}

async function readPreviousVersion(
  { source }: Dependencies,
  tip: string,
  next: PolicyVersion,
): Promise<PolicyVersion | null> {
  const path = policyPath(next.version - 1);
  const entry = (await source.list(tip)).entries.find((entry) => entry.path === path);
  if (entry === undefined) return null;
  const { version } = readPolicy({ path, bytes: await source.blob(entry.oid, MAX_POLICY_BYTES) });
  return version?.sha256 === next.policy.previous ? version : null;
}

/** Maps each commit in the range to the `signingCommits` among its ancestors, including itself. */
async function mapSigningAncestors(
  { source }: Dependencies,
  range: ReadonlySet<string>,
  signingCommits: ReadonlySet<string>,
): Promise<ReadonlyMap<string, ReadonlySet<string>>> {
  const reached = new Map<string, ReadonlySet<string>>();
  if (signingCommits.size === 0) return reached;
  for (const start of range) {
    const stack = [start];
    while (stack.length > 0) {
      const oid = stack.at(-1)!;
      const parents = reached.has(oid) ? [] : (await source.commit(oid)).parents.filter((parent) => range.has(parent));
      const unvisited = parents.filter((parent) => !reached.has(parent));
      if (unvisited.length > 0) {
        stack.push(...unvisited);
        continue;
      }
      if (!reached.has(oid)) {
        const [first] = parents;
        const inherited =
          parents.length === 1 && !signingCommits.has(oid) && first !== undefined ? reached.get(first) : undefined;
        const all = parents.flatMap((parent) => [...(reached.get(parent) ?? [])]);
        reached.set(oid, inherited ?? new Set(signingCommits.has(oid) ? [...all, oid] : all));
      }
      stack.pop();
    }
  }
  return reached;
}
