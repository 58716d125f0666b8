// Keeps the list of the versions that a stack can be rolled back to. A rollback or restore removes the versions that it
// leaves, so that a later rollback does not return to one of them.

import { ignoreFault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import {
  addVersion,
  type DeployedVersion,
  findVersionIndex,
  rejectNewerVersions,
  returnToVersion,
} from '../../core/state/deployed-versions.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listDeployedVersions, listDeploys, toDeployedVersion } from '../reconcile/list-versions.ts';
import { deleteRollback, readRollback } from '../reconcile/wanted-version.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/** Looks up a version that was deployed before, even if a rollback rejected it or it is too old for the stored list. */
export function findDeployedVersion(
  deps: Dependencies,
  stack: string,
  wanted: Pick<DeployedVersion, 'revision' | 'digest'>,
): DeployedVersion | undefined {
  const previous = deps.state.stack.previous.get(stack);
  const known = [...listDeployedVersions(deps, stack), ...(previous ? [previous] : []), ...listDeploys(deps, stack)];
  return known[findVersionIndex(known, wanted)];
}

/** Whether a deploy from git that leaves the services as they are changes the jobs that run outside a deploy. */
export async function changesJobs(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  before: Applied,
  after: Applied,
): Promise<boolean> {
  if (evaluated.rolledBackFrom || (before.hooks === after.hooks && before.jobInputs === after.jobInputs)) return false;
  if (before.jobs === undefined && Object.keys(evaluated.stack.jobs).length === 0) return false;
  const options = { areTrusted: true, onlyJobs: true };
  return (await ctx.versions.compare(after.stack, before.revision, after.revision, options)) === 'changed';
}

/**
 * Updates the list of versions after a successful deploy. Call this before `after` is stored as the applied record, and
 * while the deploy's attempt still exists.
 */
export async function recordDeployedVersion(
  deps: Dependencies,
  after: Applied,
  change: 'services' | 'jobs' | null,
): Promise<void> {
  const { stack } = after;
  const operation = deps.store.attempt(stack)?.operation;
  const versions = listDeployedVersions(deps, stack);
  const version = toDeployedVersion(after);
  let next: readonly DeployedVersion[];
  // A restore can still be undone after its deploy, so it changes the list only when it has finished.
  if (operation === 'restore' && versions.length > 0) next = versions;
  else if (change === 'jobs')
    next = addVersion(withoutRejected(deps, stack, versions), { ...version, jobsRevision: version.revision });
  else if (change === null || operation === 'heal')
    next = returnToVersion(versions, version) ?? [version, ...versions.slice(1)];
  else if (operation === 'rollback')
    next = returnToVersion(versions, version) ?? [version, ...(await listAncestors(deps, versions, version.revision))];
  else next = addVersion(withoutRejected(deps, stack, versions), version);
  const { deployedVersions } = deps.state.stack;
  if (JSON.stringify(next) !== JSON.stringify(deployedVersions.get(stack))) deployedVersions.put(stack, next);
}

/** A finished restore is the newest decision about the stack's version, so it replaces a rollback. */
export function recordRestoredVersion(deps: Dependencies, stack: string): void {
  deleteRollback(deps.state, stack);
  const applied = deps.store.applied(stack);
  if (!applied) return;
  const version = toDeployedVersion(applied);
  deps.state.stack.deployedVersions.put(
    stack,
    returnToVersion(listDeployedVersions(deps, stack), version) ?? [version],
  );
}

/**
 * Drops the versions that a recorded rollback leaves. A fix may arrive before the rollback has succeeded, and those
 * versions must stay rejected all the same.
 */
function withoutRejected(
  deps: Dependencies,
  stack: string,
  versions: readonly DeployedVersion[],
): readonly DeployedVersion[] {
  const target = readRollback(deps, stack)?.instead;
  const index = versions.findIndex(({ revision }) => revision === target);
  return rejectNewerVersions(versions, Math.max(0, index));
}

async function listAncestors(
  { source }: Dependencies,
  versions: readonly DeployedVersion[],
  commit: string,
): Promise<readonly DeployedVersion[]> {
  const older: DeployedVersion[] = [];
  for (const version of versions.slice(1))
    if (await source.descends(commit, version.revision).catch(ignoreFault)) older.push(version);
  return older;
}
