// Writes a commit object in the operator's clone, without changing a ref, the index or the work tree.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { CloneFile, NewCommit } from '../../../ports/clone.ts';
import { withOwnerRights } from './create-file.ts';
import type { CloneGit } from './run-git.ts';

export async function writeCommit(
  git: CloneGit,
  parent: string | null,
  files: readonly (CloneFile & { readonly oid: string })[],
  { message, sign }: Pick<NewCommit, 'message' | 'sign'>,
): Promise<string> {
  const tree = await writeTree(git, parent, files);
  const parents = parent === null ? [] : ['-p', parent];
  const { stdout } = await git.sign(
    // The signed commits that Windlass verifies must not have an encoding header, which git adds for any encoding but
    // UTF-8.
    ['-c', 'i18n.commitEncoding=UTF-8', 'commit-tree', ...(sign ? ['-S'] : []), ...parents, '-F', '-', tree],
    message,
    sign,
  );
  return stdout.trim();
}

/** Writes the tree of `commit` plus these files, using a temporary index. */
async function writeTree(
  git: CloneGit,
  commit: string | null,
  files: readonly (CloneFile & { readonly oid: string })[],
): Promise<string> {
  if (files.length === 0 && commit !== null)
    return (await git.run(['rev-parse', '--verify', `${commit}^{tree}`])).stdout.trim();
  const { owner } = git;
  // Root's TMPDIR may be closed to the owner of the checkout.
  const scratch = withOwnerRights(owner, () => mkdtempSync(join(owner ? '/tmp' : tmpdir(), 'windlass-index-')));
  try {
    const indexed = git.withIndex(join(scratch, 'index'));
    await indexed.run(['read-tree', commit ?? '--empty']);
    for (const { path, oid } of files)
      await indexed.run(['update-index', '--add', '--cacheinfo', `100644,${oid},${path}`]);
    return (await indexed.run(['write-tree'])).stdout.trim();
  } finally {
    withOwnerRights(owner, () => rmSync(scratch, { recursive: true, force: true }));
  }
}
