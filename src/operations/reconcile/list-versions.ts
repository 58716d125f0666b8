// Reads the list of the versions that a stack can be rolled back to.

import type { Applied } from '../../core/state/applied.ts';
import type { DeployedVersion } from '../../core/state/deployed-versions.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { Dependencies } from '../dependencies.ts';

export const toDeployedVersion = ({ revision, commitId, desired, images, roles }: Applied): DeployedVersion => ({
  revision,
  ...(commitId && { commitId }),
  digest: desired.digest,
  ...(images && { images }),
  completed: Object.keys(roles).filter((service) => roles[service] === 'completed'),
});

/** The applied version comes first. The list is empty for a stack that was never deployed. */
export function listDeployedVersions(deps: Dependencies, stack: string): readonly DeployedVersion[] {
  const applied = deps.store.applied(stack);
  return applied ? (deps.state.stack.deployedVersions.get(stack) ?? [toDeployedVersion(applied)]) : [];
}

/**
 * Returns the commit by which people know the stack's version at `revision`, without reading git. A revision is only
 * the newest commit of some moment, and may be about another stack.
 */
export function findVersionCommit({ store, state }: Dependencies, stack: string, revision: string): string {
  const rollback = state.stack.rollbacks.get(stack);
  if (rollback?.instead === revision && rollback.commitId) return rollback.commitId;
  const versions = [store.applied(stack), ...(state.stack.deployedVersions.get(stack) ?? [])];
  return versions.find((version) => version?.revision === revision)?.commitId ?? revision;
}

/** Lists the successful runs that may have changed the version, newest first. */
export const listDeploys = ({ store }: Dependencies, stack: string): readonly RunRecord[] =>
  store.runs({ stack, outcome: 'succeeded', operations: ['deploy', 'rollback', 'restore'] });
