// Recognises a stack that already runs under another project name, as after `docker compose -p` or another manager. A
// deploy would start a second copy beside it, on empty volumes.

import { join, relative } from 'node:path';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { normalizeImageTag } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { formatStackId, getNodeName } from '../../core/state/stack-id.ts';
import { listContainerUses } from '../../core/storage/uses.ts';
import { isInInventory } from '../../state/inventory.ts';
import { isDeclared } from '../../state/undeclared-stacks.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir } from '../stack-paths.ts';
import { findMissedData } from '../storage/predecessor.ts';

/** Matches the project folder of any Windlass installation. The check ignores projects that run from such a folder. */
const MANAGED_FOLDER = /\/stacks\/[^/]+\/tree(?:\/|$)/;

/** Returns PROJECT_CONFLICT for the first deploy of a stack that already runs under another project name. */
export async function checkOtherName(deps: Dependencies, evaluated: EvaluatedStack): Promise<Fault | null> {
  const { name, applied, attempt, snapshot, index, resolved } = evaluated;
  const { project, swarm } = resolved.desired;
  if (applied || attempt || swarm || listProjectContainers(index, project).length > 0) return null;
  if (snapshot.origin === 'archive') return null;
  for (const other of index.containers.keys()) {
    const containers = listProjectContainers(index, other);
    const id = formatStackId(other, getNodeName(name));
    if (other === '' || !isSameProject(deps, evaluated, containers)) continue;
    if (isDeclared(snapshot.fleet, id) || isInInventory(deps, id)) continue;
    // That project would keep running, so even storage that is still empty counts.
    const uses = listContainerUses(containers, index, { node: getNodeName(name) }).filter((use) => use.isWritable);
    if ((await findMissedData({ stack: id, uses })).length === 0) continue;
    return new Fault(
      'PROJECT_CONFLICT',
      `stack ${name} already runs as project ${other}, from ${containers[0]?.workingDir}, and would get a second copy without its data`,
      {
        data: {
          stack: name,
          name: other,
          cure: `to take it over, set \`name: ${other}\` and \`adopt: true\` in stack.yaml; to run both, run \`windlass apply ${name} --without-data\``,
        },
      },
    );
  }
  return null;
}

/**
 * Whether `containers` belong to this stack under another project name. They do if they were started from the stack's
 * folder in the overlay or the source. Other tools keep their own clones, so with `adopt` the same folder in any clone
 * counts too, and so do the very same services if the folder's name tells nothing.
 */
function isSameProject(
  { hostFiles, settings, source }: Dependencies,
  { name, stack, resolved: { desired } }: EvaluatedStack,
  containers: readonly ObservedContainer[],
): boolean {
  const shared = containers.filter(({ service }) => desired.services.some(({ name }) => name === service));
  const workingDir = shared[0]?.workingDir;
  if (!workingDir || MANAGED_FOLDER.test(workingDir)) return false;
  const folder = relative(getTreeDir(settings.stateDir, name), desired.projectDir);
  if ([hostFiles.overlay, source.spec.url].some((root) => root && join(root, folder) === workingDir)) return true;
  if (!stack.adopt) return false;
  if (folder !== '' && workingDir.endsWith(`/${folder}`)) return true;
  // Portainer keeps a stack's file in a numbered folder.
  const runs = ({ name, image }: (typeof desired.services)[number]): boolean =>
    shared.some((other) => other.service === name && normalizeImageTag(other.image) === normalizeImageTag(image));
  const isUnnamedFolder = folder === '' || /\/compose\/\d+$/.test(workingDir);
  return isUnnamedFolder && shared.length === containers.length && desired.services.every(runs);
}
