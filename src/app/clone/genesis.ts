// Chooses the anchor's branch and its genesis, the commit from which all later history must descend. The choice must
// survive a squash or rebase of the branch that sets up the policy.
import type { Clone } from '../../ports/clone.ts';

const MAIN = 'refs/heads/main';
const MASTER = 'refs/heads/master';
/**
 * How far `findEarlyCommit` walks back through the history. Each step starts a git process, and a commit this far back
 * is older than any branch that sets up the policy.
 */
const MAX_STEPS_BACK = 100;

export interface Genesis {
  readonly commit: string;
  /** False if the clone knows no deployed branch yet. That branch must then be created from the genesis commit. */
  readonly isOnBranch: boolean;
}

/** Returns main, or master if only that exists, locally or on a remote. */
export async function chooseDefaultRef(clone: Clone): Promise<string> {
  const { branch } = await clone.head();
  const exists = async (ref: string): Promise<boolean> => branch === ref || (await clone.bases([ref])).length > 0;
  return !(await exists(MAIN)) && (await exists(MASTER)) ? MASTER : MAIN;
}

/**
 * Returns the newest commit of `head` that the deployed branch already has, on the remote if it is there. Later commits
 * get new IDs in a squash or rebase. `fetchedTip` is that branch's commit on the remote, if it was just fetched.
 */
export async function chooseGenesis(clone: Clone, head: string, ref: string, fetchedTip?: string): Promise<Genesis> {
  if (fetchedTip !== undefined)
    return { commit: (await clone.mergeBase(fetchedTip, head)) ?? fetchedTip, isOnBranch: true };
  const shared = await findSharedCommit(clone, head, ref);
  if (shared !== null) return { commit: shared, isOnBranch: true };
  const commit =
    (await findSharedCommit(clone, head, await chooseDefaultRef(clone))) ?? (await findEarlyCommit(clone, head));
  return { commit, isOnBranch: false };
}

async function findSharedCommit(clone: Clone, head: string, ref: string): Promise<string | null> {
  const bases = await clone.bases([ref]);
  if (bases.length === 0) return null;
  // Any remote may be the one that the controller watches, for example `upstream` beside a fork's `origin`.
  let shared: string | null = null;
  for (const { commit } of bases) shared = (await clone.mergeBase(commit, shared ?? head)) ?? shared;
  // With unrelated histories, the merge result still descends from the deployed branch.
  return shared ?? bases[0]?.commit ?? null;
}

async function findEarlyCommit(clone: Clone, head: string): Promise<string> {
  let commit = head;
  for (let step = 0; step < MAX_STEPS_BACK; step++) {
    const parent = await clone.firstParent(commit);
    if (parent === null) break;
    commit = parent;
  }
  return commit;
}
