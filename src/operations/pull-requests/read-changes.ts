// Fetches a pull request and finds what it changes, in the same way before and after any kind of merge.

import { Fault } from '../../core/fault.ts';
import type { PullRequestMirror } from '../../ports/pull-request-mirror.ts';
import type { Source } from '../../ports/source.ts';
import type { FollowedPullRequest } from '../../state/records/pull-request.ts';
import type { SectionInput } from './section.ts';

export type PullRequestChanges = Pick<SectionInput, 'base' | 'changedPaths'>;

/** `mirror` must already have the pull request's head commit and, after a merge, its merge commit. */
export async function readChanges(
  mirror: PullRequestMirror,
  { headCommit, branchTip, merge }: FollowedPullRequest,
  signal: AbortSignal,
): Promise<PullRequestChanges> {
  const { source } = mirror;
  // The merge commit itself may contain the head, which would hide every change.
  const parent = merge && merge.commit !== headCommit ? (await source.commit(merge.commit)).parents[0] : undefined;
  const base = await mirror.findMergeBase(headCommit, parent ?? branchTip, signal);
  if (base === null) throw new Fault('GIT_REFUSED', 'the pull request shares no history with the tracked branch');
  return { base, changedPaths: await listChangedPaths(source, base, headCommit) };
}

export async function listChangedPaths(source: Source, base: string, head: string): Promise<readonly string[]> {
  const listFiles = async (commit: string): Promise<ReadonlyMap<string, string>> =>
    new Map((await source.list(commit)).entries.map(({ path, mode, oid }) => [path, mode + oid]));
  const before = await listFiles(base);
  const after = await listFiles(head);
  const paths = new Set([...before.keys(), ...after.keys()]);
  return [...paths].filter((path) => before.get(path) !== after.get(path)).sort();
}
