// Finds what a pull request changes in trust/, and whether those changes are allowed.
import { isStrictlyWithin } from '../../core/paths.ts';
import { ANCHOR_PATH, readAnchorHint } from '../../core/trust/anchor-hint.ts';
import {
  describeTrustChanges,
  findTrustViolations,
  indexTrustFiles,
  listChangedTrustPaths,
  type TrustChange,
} from '../../operations/trust/review-trust-changes.ts';
import type { Clone, CloneFile } from '../../ports/clone.ts';
import {
  type CloneAuthority,
  findEffectivePolicy,
  nullIfAbsent,
  POLICY_FOLDER,
  readTrustAtCommit,
} from './authority.ts';

/** The changes that HEAD makes to trust/, compared with one base commit. */
export interface TrustChanges {
  readonly name: string;
  /** The base branch on the remote. Null if the base is HEAD's parent, which may be in the same pull request. */
  readonly branch: string | null;
  readonly commit: string;
  readonly changes: readonly TrustChange[];
}

/**
 * Compares trust/ in HEAD with each possible base branch whose own anchor names that branch. If there is none, or
 * HEAD is already merged, it compares with HEAD's parent. Returns nothing if the base has no trust policy.
 */
export async function listTrustChanges(clone: Clone, nowMs: number): Promise<readonly TrustChanges[]> {
  const { commit } = await clone.head();
  if (commit === null) return [];
  const results: TrustChanges[] = [];
  for (const { name, branch, commit: tip } of await clone.bases(await listAnchoredBranches(clone, commit))) {
    const before = await readTrustAtCommit(clone, nowMs, tip).catch(nullIfAbsent);
    if (before?.hint.ref !== branch) continue;
    const fork: string = (await clone.mergeBase(tip, commit)) ?? tip;
    if (fork !== commit)
      results.push(await compareWithBase(clone, nowMs, commit, { name, branch, commit: tip, fork, before }));
  }
  const parent = results.length > 0 ? null : await clone.firstParent(commit);
  const before = parent === null ? null : await readTrustAtCommit(clone, nowMs, parent).catch(nullIfAbsent);
  if (parent === null || before === null) return results;
  return [
    await compareWithBase(clone, nowMs, commit, {
      name: 'the commit before',
      branch: null,
      commit: parent,
      fork: parent,
      before,
    }),
  ];
}

/**
 * Lists the branches that any version of the anchor's file in git has named, because HEAD could have changed that file.
 */
async function listAnchoredBranches(clone: Clone, commit: string): Promise<readonly string[]> {
  const branches = new Set(['refs/heads/main']);
  for (const revision of [commit, ...(await clone.listFileCommits(ANCHOR_PATH))])
    for (const candidate of [revision, await clone.firstParent(revision)]) {
      const file = candidate === null ? null : await clone.file(candidate, ANCHOR_PATH);
      const parsed = file === null ? null : readAnchorHint(file.bytes);
      if (parsed !== null && 'hint' in parsed) branches.add(parsed.hint.ref);
    }
  return [...branches];
}

async function compareWithBase(
  clone: Clone,
  nowMs: number,
  head: string,
  base: {
    readonly name: string;
    readonly branch: string | null;
    readonly commit: string;
    readonly fork: string;
    readonly before: Pick<CloneAuthority, 'anchor' | 'policy'>;
  },
): Promise<TrustChanges> {
  const readTrustFiles = async (commit: string): Promise<readonly CloneFile[]> => [
    ...(await clone.files(commit, 'trust')),
    ...(await clone.files(commit, POLICY_FOLDER)),
  ];
  const { name, branch, commit, fork, before } = base;
  const [baseFiles, forkFiles, headFiles] = await Promise.all([
    readTrustFiles(commit),
    readTrustFiles(fork),
    readTrustFiles(head),
  ]);
  const sides = {
    base: indexTrustFiles(baseFiles),
    fork: indexTrustFiles(forkFiles),
    head: indexTrustFiles(headFiles),
    inEffect: before.policy.version,
  };
  const refused = findTrustViolations(sides);
  const changed = new Set(listChangedTrustPaths(sides));
  if (refused.length > 0 || changed.size === 0) return { name, branch, commit, changes: refused };
  // Simulate the merge, which also brings in the files that only the base has.
  const merged = new Map([...headFiles, ...baseFiles].map((file) => [file.path, file]));
  for (const file of headFiles) if (changed.has(file.path)) merged.set(file.path, file);
  const files = [...merged.values()].filter(({ path }) => isStrictlyWithin(path, POLICY_FOLDER));
  const objects = [...(await clone.statements(head)), ...(await clone.statements(commit))];
  const { policy, drift } = await findEffectivePolicy(nowMs, before.anchor, files, objects);
  return { name, branch, commit, changes: describeTrustChanges(sides, { effective: policy, drift }) };
}
