// Finds the nodes on which the restore of a Swarm stack writes host folders. The restored and the previous contents of
// a folder are kept on that node too.

import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { isHostPath, listBindMounts, toFolderKey } from '../../../core/swarm/volume-placement.ts';
import type { RestorePlan, VolumeNode } from '../../../state/records/restore-plan.ts';
import type { Dependencies } from '../../dependencies.ts';
import { fenceDependencies } from '../../fenced-ports.ts';
import { getStacksDir } from '../../stack-paths.ts';

type Placed = Pick<RestorePlan, 'volumeNodes'>;

/**
 * Returns the node of the folder that contains `path`, which may be the live folder or its restored or previous copy.
 */
export const findFolderNode = ({ volumeNodes = [] }: Placed, path: string): VolumeNode | undefined =>
  volumeNodes.find(({ key, names }) => isHostPath(key) && names.some((name) => isWithin(toFolderKey(path), name)));

function getNodeDependencies(deps: Dependencies, node: string): Dependencies {
  const ports = deps.nodePorts?.get(node);
  if (!ports) throw new Fault('NODE_UNKNOWN', `node ${node} is not configured`, { data: { node } });
  return fenceDependencies({ ...deps, ...ports, node });
}

/** Returns the dependencies of the Swarm node on which the plan puts the folder, or else `deps` itself. */
export function getFolderHost(deps: Dependencies, plan: Placed, path: string): Dependencies {
  const placed = findFolderNode(plan, path);
  return placed ? getNodeDependencies(deps, placed.node) : deps;
}

/** Lists every node on which the plan stages folders. */
export function listFolderHosts(deps: Dependencies, { volumeNodes }: Placed): readonly Dependencies[] {
  if (!volumeNodes) return [deps];
  const nodes = new Set(volumeNodes.flatMap(({ key, node }) => (isHostPath(key) ? node : [])));
  return [...nodes].map((node) => getNodeDependencies(deps, node));
}

/**
 * Creates the missing bind sources in the stacks' folder on each node, because Swarm rejects a task that lacks one. A
 * folder that the backup excluded is missing from the restored data.
 */
export async function createPrivateFolders(deps: Dependencies, plan: Placed, { swarm }: Desired): Promise<void> {
  for (const { Source } of swarm?.services.flatMap(({ spec }) => listBindMounts(spec.TaskTemplate)) ?? []) {
    if (!isWithin(Source, getStacksDir(deps.settings.stateDir)) || !findFolderNode(plan, Source)) continue;
    const { files } = getFolderHost(deps, plan, Source);
    if (!(await files.exists(Source))) await files.ensureFolder(Source);
  }
}
