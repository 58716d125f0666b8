// Reads the list of the versions that a stack can be rolled back to.

import type { Applied } from '../../core/state/applied.ts';
import type { DeployedVersion } from '../../core/state/deployed-versions.ts';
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
  return applied ? (deps.state.stack.deployedVersions.get(stack) ?? [toDeployedVersion(applied)]) : [];
}

/** Lists the successful runs that may have changed the version, newest first. */
export const listDeploys = ({ store }: Dependencies, stack: string): readonly RunRecord[] =>
  store.runs({ stack, outcome: 'succeeded', operations: ['deploy', 'rollback', 'restore'] });
