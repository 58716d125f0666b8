// Refuses a bind mount that would be an empty folder on a remote node, because its source is only on the controller.

import { Fault } from '../../core/fault.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import { listBindSources } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Dependencies } from '../dependencies.ts';
import { getStacksDir, pathWithin } from '../stack-paths.ts';
import { listContainerJobs, listJobMounts, type ResolvedStack } from './stack-mounts.ts';

/**
 * Returns a fault for a bind source that the controller has and the stack's node lacks, or null. A source that is on
 * neither host is fine, because the engine creates it, as it does on a single host.
 */
export async function findControllerOnlyMount(
  { hostFiles, settings }: Dependencies,
  subject: ResolvedStack,
): Promise<Fault | null> {
  const { stack, snapshot, resolved } = subject;
  const sides = await hostFiles.getSides();
  if (!sides) return null;
  // Skip the paths that Windlass itself puts on the node. For a restore, those include the data below
  // `archives.hostRoots`, which comes from the archive.
  const restored = snapshot.origin === 'archive' ? (settings.hostRoots ?? []) : [];
  const delivered = [getStacksDir(settings.stateDir), ...restored];
  const jobMounts = listContainerJobs(subject).flatMap((job) => listJobMounts(job, resolved.desired));
  const sources = [
    ...listMountSources(await resolved.project()).map(({ path }) => path),
    ...listBindSources(jobMounts),
  ].filter((path) => delivered.every((root) => pathWithin(root, path) === null));
  for (const source of new Set(sources)) {
    if ((await sides.node.stat(source)) !== null) continue;
    // A path that the controller cannot inspect may still hold the data.
    const here = await sides.controller.inspect(source).catch(() => ({ kind: 'other', isEmpty: false }));
    if (here !== null && !(here.kind === 'directory' && here.isEmpty))
      return createNotOnNodeFault(stack.name, source, source);
  }
  return null;
}

export function createNotOnNodeFault(stack: string, from: string, to: string): Fault {
  const node = getNodeName(stack);
  return new Fault(
    'MOUNT_NOT_ON_NODE',
    `${stack} mounts ${from}, which is on the controller and not on node ${node}; the node needs it at ${to}`,
    {
      data: { stack, node, from, to },
    },
  );
}
