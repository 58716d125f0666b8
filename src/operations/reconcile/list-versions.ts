// Reads the list of the versions that a stack can be rolled back to.

import type { Applied } from '../../core/state/applied.ts';
import { addVersion, type DeployedVersion, returnToVersion } from '../../core/state/deployed-versions.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { Dependencies } from '../dependencies.ts';

export const toDeployedVersion = ({ revision, desired, images, roles }: Applied): DeployedVersion => ({
  revision,
  digest: desired.digest,
  ...(images && { images }),
  completed: Object.keys(roles).filter((service) => roles[service] === 'completed'),
});

/** The applied version comes first. The list is empty for a stack that was never deployed. */
export function listDeployedVersions(deps: Dependencies, stack: string): readonly DeployedVersion[] {
  const applied = deps.store.applied(stack);
  return applied ? (deps.state.stack.deployedVersions.get(stack) ?? rebuildVersions(deps, applied)) : [];
}

/** Lists the successful runs that may have changed the version, newest first. */
export const listDeploys = ({ store }: Dependencies, stack: string): readonly RunRecord[] =>
  store.runs({ stack, outcome: 'succeeded', operations: ['deploy', 'rollback', 'restore'] });

/**
 * Builds the list for a stack that an earlier release of Windlass deployed. Those releases stored only the previous
 * version, even if it was rejected, so the rest comes from the run history.
 */
export function rebuildVersions(deps: Dependencies, applied: Applied): readonly DeployedVersion[] {
  const { stack, desired } = applied;
  const { previous: stored, rollbacks, rejectedImages } = deps.state.stack;
  const runs = listDeploys(deps, stack);
  let versions: readonly DeployedVersion[] = [];
  for (const { operation, revision, digest } of runs.toReversed()) {
    const version = { revision, digest };
    versions =
      operation === 'deploy' ? addVersion(versions, version) : (returnToVersion(versions, version) ?? [version]);
  }
  const older = versions[0]?.digest === desired.digest ? versions.slice(1) : versions;
  const previous = stored.get(stack);
  if (!previous) return [toDeployedVersion(applied), ...older];
  const hasDigest = ({ digest }: DeployedVersion): boolean => digest === previous.digest;
  const isRejected =
    previous.digest === desired.digest
      ? Object.values(previous.images ?? {}).some(({ id }) => rejectedImages.get(stack)?.includes(id))
      : rollbacks.get(stack)?.digest === previous.digest || (runs.some(hasDigest) && !older.some(hasDigest));
  return [toDeployedVersion(applied), ...(isRejected ? older : addVersion(older, previous))];
}
