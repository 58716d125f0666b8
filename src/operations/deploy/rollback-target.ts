// Chooses the version that a manual rollback returns to. It counts back from the version that runs, not from git's
// newest commit.

import { Fault, ignoreFault } from '../../core/fault.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { Applied, Attempt } from '../../core/state/applied.ts';
import { type DeployedVersion, isSameVersion, rejectNewerVersions } from '../../core/state/deployed-versions.ts';
import { findCondition } from '../../core/status/condition.ts';
import { isGateCode } from '../../core/status/limited-attempts.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { isCommitLost } from '../hooks/load-revision.ts';
import { findStackSafeguards } from '../hooks/stack-safeguards.ts';
import { listPinNames } from '../images/needed-images.ts';
import { listDeployedVersions, toDeployedVersion } from '../reconcile/list-versions.ts';
import { readRollback } from '../reconcile/wanted-version.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';

export interface RollbackTarget {
  /** The revision that the rollback leaves. */
  readonly from: string;
  readonly commit: string;
  /**
   * The deploy to return to, with its images. If it is absent, the rollback uses the deployed images or the image tags.
   */
  readonly version?: DeployedVersion | undefined;
}

/** Whether the deploy has neither run a hook nor changed a container, as after a failed pull or build. */
export const hasChangedNothing = (attempt: Attempt | null, code = attempt?.lastFault?.code): boolean =>
  !attempt?.touched && listOwedPhases(attempt).length === 0 && code !== 'HOOK_FAILED';

/**
 * Returns the target for the commit `to`, or by default the version before the one that runs. `newest` is git's newest
 * commit. Without `to`, it throws NOT_FOUND if there is no version to return to.
 */
export async function findRollbackTarget(
  ctx: OperationContext,
  stack: string,
  newest: FleetSnapshot,
  to: string | undefined,
): Promise<RollbackTarget> {
  const { store, state, source } = ctx.deps;
  const applied = store.applied(stack);
  const stored = store.attempt(stack);
  const attempt = stored && isUnderWay(ctx, stored, newest) ? stored : null;
  const candidates = applied ? await listCandidates(ctx, applied, attempt) : [];
  const leaving = (commit: string): string =>
    [attempt?.revision, applied?.revision].find((revision) => revision && revision !== commit) ??
    newest.revision.commit;
  if (to !== undefined) {
    const { id } = await source.commit(to);
    // The history names a version by the commit that made it, and its images are recorded under the deployed revision.
    const named =
      candidates.find(({ revision }) => revision === id) ??
      candidates.find(({ commitId, jobsRevision }) => commitId === id && !jobsRevision);
    const commit = named?.revision ?? id;
    const current = applied && stored ? toDeployedVersion(applied) : null;
    const others = commit === applied?.revision ? [current] : [state.stack.previous.get(stack)];
    const version = [...candidates, ...others].find((other) => other?.revision === commit) ?? undefined;
    return { from: leaving(commit), commit, version };
  }
  const [version] = candidates;
  if (version) return { from: leaving(version.revision), commit: version.revision, version };
  if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  const problem = state.stack.previous.get(stack)
    ? 'has no earlier version left to return to'
    : 'has had only one working version';
  throw new Fault('NOT_FOUND', `stack ${stack} ${problem}`, {
    data: { cure: `choose a commit with --to; \`windlass history ${stack}\` and \`git log\` list them` },
  });
}

/**
 * Lists the images that `windlass rollback` would return to. After a rollback or the change of a secret, those are older
 * than the previous revision's. Finding the target compares commits, so only stacks that ran a candidate are examined.
 */
export async function listRollbackImages(
  ctx: OperationContext,
  isCandidate: (name: string) => boolean,
): Promise<readonly string[]> {
  const listNames = ({ images = {} }: DeployedVersion): readonly string[] => listPinNames(Object.values(images));
  const names: string[] = [];
  for (const [stack, versions] of ctx.deps.state.stack.deployedVersions.entries()) {
    if (!ctx.deps.store.applied(stack) || !versions.flatMap(listNames).some(isCandidate)) continue;
    // If the target cannot be found now, it may be any of the versions.
    const older = await listOlderVersions(ctx.forStack(stack), stack, versions, 0).catch(ignoreFault);
    names.push(...(older?.slice(0, 1) ?? versions).flatMap(listNames));
  }
  return names;
}

/**
 * Whether the unfinished deploy is the release that the operator wants to take back. An update that waits for a
 * rehearsal or a database upgrade is not. Nor is one that has changed nothing while the services are unhealthy, because
 * it cannot be the cause.
 */
function isUnderWay({ deps }: OperationContext, attempt: Attempt, { fleet }: FleetSnapshot): boolean {
  const { stack, operation, lastFault } = attempt;
  if (operation === 'heal' || operation === 'restore') return false;
  if (!hasChangedNothing(attempt)) return true;
  if (operation === 'rollback') return false;
  if (findCondition(deps.store.conditions(stack), 'Healthy')?.status === 'False') return false;
  if (lastFault) return !isGateCode(lastFault.code) && lastFault.code !== 'UPGRADE_REQUIRED';
  const declared = fleet.stacks.get(stack);
  return !declared || !findStackSafeguards(deps, declared, fleet)?.rehearsal;
}

/** Lists the versions that the rollback can return to, the default target first. */
async function listCandidates(
  ctx: OperationContext,
  applied: Applied,
  attempt: Attempt | null,
): Promise<readonly DeployedVersion[]> {
  const { stack } = applied;
  const versions = listDeployedVersions(ctx.deps, stack);
  const current = toDeployedVersion(applied);
  if (!attempt) return listOlderVersions(ctx, stack, versions, 0);
  const isRecordedRollback =
    attempt.operation === 'rollback' && readRollback(ctx.deps, stack)?.instead === attempt.revision;
  if (isRecordedRollback) {
    const index = versions.findIndex(({ revision }) => revision === attempt.revision);
    const same = versions[index] ?? { revision: attempt.revision, digest: attempt.digest };
    const older = await listOlderVersions(ctx, stack, versions, Math.max(0, index));
    // A rollback that is still on its first try may yet succeed, so asking again does not go past it.
    const hasFailed = attempt.lastFault !== null || attempt.count > 1;
    return hasFailed && attempt.touched ? [...older, same] : [same, ...older];
  }
  const older = await listOlderVersions(ctx, stack, versions, 0);
  // If a revert in git is stuck on the old version's one-shot, that old version is the default target.
  const isStuckRevert = attempt.lastFault?.code === 'ONE_SHOT_FAILED' && attempt.digest !== current.digest;
  const reverted = isStuckRevert ? older.filter(({ digest }) => digest === attempt.digest) : [];
  return [...reverted, ...((await isLost(ctx, current)) ? [] : [current]), ...older];
}

/**
 * Lists the versions older than the one at `index`. The list starts at the first one whose commit still exists and that
 * would deploy something different.
 */
export async function listOlderVersions(
  ctx: OperationContext,
  stack: string,
  versions: readonly DeployedVersion[],
  index: number,
): Promise<readonly DeployedVersion[]> {
  const [left, ...older] = rejectNewerVersions(versions, index);
  if (!left) return [];
  for (const [position, version] of older.entries())
    if (!(await isLost(ctx, version)) && (await isStepBack(ctx, stack, left, version))) return older.slice(position);
  return [];
}

/** A rollback does not bring back a secret or host file, so a version that differs only in one is no step back. */
async function isStepBack(
  { versions }: OperationContext,
  stack: string,
  left: DeployedVersion,
  older: DeployedVersion,
): Promise<boolean> {
  if (older.digest === left.digest) return !isSameVersion(older, left);
  const isSame = async (onlyJobs: boolean): Promise<boolean> =>
    (await versions.compare(stack, older.revision, left.revision, { areTrusted: true, onlyJobs })) === 'same';
  return !(await isSame(false)) || !(await isSame(true));
}

/**
 * Whether the version's commit is lost, as after a force push. Any other error of git is thrown, so that it cannot make
 * the rollback choose another target.
 */
async function isLost(ctx: OperationContext, { revision }: DeployedVersion): Promise<boolean> {
  try {
    await ctx.versions.readFleet(revision);
    return false;
  } catch (error) {
    if (isCommitLost(error, revision)) return true;
    throw error;
  }
}
