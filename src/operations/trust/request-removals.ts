// Finds the commits that cancelled a request by removing its file, and the statements that were signed before them.
// Ancestry decides and dates do not: a signer chooses the date, but cannot name a commit that does not exist yet.
import { computeBlobOid } from '../../core/blob-oid.ts';
import { parseRequestPath } from '../../core/trust/request/request-file.ts';
import type { RawGitObject } from '../../core/trust/signature/verify-signature.ts';
import { getStatementCommit } from '../../core/trust/statement-commit.ts';
import type { FileChange } from '../../ports/clone.ts';

/** Whether `ancestor` is an ancestor of `commit` or the same commit. */
export type Descends = (commit: string, ancestor: string) => Promise<boolean>;

/**
 * Lists the commits that removed a request file which had this content before, under any ID. `changes` must cover all
 * parents of each merge. Removing a later copy does not cancel the original, because anyone can push a copy.
 */
export async function findRemovals(
  changes: readonly FileChange[],
  request: { readonly path: string; readonly bytes: Uint8Array },
  descends: Descends,
): Promise<readonly string[]> {
  const blob = computeBlobOid(request.bytes);
  const listCommits = (path: string, oid: string | null): readonly string[] => [
    ...new Set(changes.filter((change) => change.path === path && change.oid === oid).map(({ commit }) => commit)),
  ];
  const followsAny = async (commit: string, ancestors: readonly string[]): Promise<boolean> => {
    for (const ancestor of ancestors) if (ancestor !== commit && (await descends(commit, ancestor))) return true;
    return false;
  };
  const isLaterCopy = async (additions: readonly string[]): Promise<boolean> => {
    const originals = listCommits(request.path, blob);
    for (const addition of additions) if (!(await followsAny(addition, originals))) return false;
    return true;
  };
  const removals = new Set<string>();
  for (const path of new Set(changes.filter(({ oid }) => oid === blob).map((change) => change.path))) {
    const deletions = listCommits(path, null);
    if (deletions.length === 0 || parseRequestPath(path) === null) continue;
    const additions = listCommits(path, blob);
    if (path !== request.path && (await isLaterCopy(additions))) continue;
    for (const deletion of deletions) if (await followsAny(deletion, additions)) removals.add(deletion);
  }
  return [...removals];
}

/**
 * Returns a commit that removed the request file and that the signed commit or tag `object` does not descend from.
 * Returns undefined if it was signed on top of all the removals.
 */
export async function findLaterRemoval(
  removals: readonly string[],
  object: RawGitObject,
  descends: Descends,
): Promise<string | undefined> {
  if (removals.length === 0) return undefined;
  const commit = getStatementCommit(object);
  for (const removal of removals) if (commit === null || !(await descends(commit, removal))) return removal;
  return undefined;
}
