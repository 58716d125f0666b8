// Lists the data that a stack has on its node, and that it would not find on another. The checks are read-only.

import { listAnonymousMounts, listProjectContainers } from '../../core/diff/containers.ts';
import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { getHostPath } from '../../core/storage/location.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import type { Dependencies } from '../dependencies.ts';
import { holdsData, inspectLocation } from '../storage/inspect-location.ts';

/** Returns the dependencies of a node, or throws NODE_UNKNOWN. */
export type NodeLocator = (node: string) => Dependencies;

const OTHER_NODE_TIMEOUT_MS = 10_000;

/** Limits a look at another node, so that one which drops all packets cannot hold up this node's stacks. */
export async function withNodeTimeout<T>(node: string, work: Promise<T>): Promise<T> {
  const expiry = Promise.withResolvers<never>();
  const message = `node ${node} did not respond within ${OTHER_NODE_TIMEOUT_MS / 1_000} seconds`;
  const timer = setTimeout(() => expiry.reject(new Fault('ENGINE_TIMEOUT', message)), OTHER_NODE_TIMEOUT_MS);
  try {
    return await Promise.race([work, expiry.promise]);
  } finally {
    clearTimeout(timer);
  }
}

/** Only a container shows the volumes that its image declares. */
export const listAnonymousVolumes = (index: ObservedIndex, project: string): readonly string[] => [
  ...new Set(
    listProjectContainers(index, project).flatMap((container) =>
      listAnonymousMounts(container).map((target) => `${target} of ${container.service}`),
    ),
  ),
];

const describeAnonymous = (where: string): string => `the anonymous volume at ${where}`;

/**
 * Describes the data, such as `volume shop_data`. The node is contacted only if the stored state proves none. What
 * cannot be checked counts as data.
 */
export async function listNodeData(locate: NodeLocator, applied: Applied): Promise<readonly string[]> {
  const uses = listDefinedUses(applied.desired);
  const volumes = [
    ...uses.flatMap(({ service, target, location }) => {
      if (location.kind !== 'volume') return [];
      return location.name === '' ? describeAnonymous(`${target} of ${service}`) : `volume ${location.name}`;
    }),
    ...(applied.anonymousVolumes ?? []).map(describeAnonymous),
  ];
  if (volumes.length > 0) return [...new Set(volumes)];
  const folders = uses.flatMap(({ location, isWritable }) => (isWritable && getHostPath(location)) || []);
  // The folders of a Swarm stack are on whichever nodes ran its tasks.
  if (applied.desired.swarm) return [...new Set(folders)].map((folder) => `any data in ${folder}`);
  const node = getNodeName(applied.stack);
  if (folders.length === 0 && node !== LOCAL_NODE) return [];
  try {
    return await withNodeTimeout(node, inspectNode(locate(node), applied, [...new Set(folders)]));
  } catch (error) {
    const fault = asFault(error, 'FILES_FAILED');
    if (fault.code === 'NOT_PREVIEWED') throw fault;
    return [`any data in ${folders.join(', ') || 'its anonymous volumes'}, which cannot be checked (${fault.message})`];
  }
}

async function inspectNode(
  deps: Dependencies,
  applied: Applied,
  folders: readonly string[],
): Promise<readonly string[]> {
  const { stack, project } = applied;
  const index = indexObserved(await deps.engine.observe({ inspect: 'known' }));
  const found = listAnonymousVolumes(index, project).map(describeAnonymous);
  for (const path of folders) {
    const contents = await inspectLocation(deps, { kind: 'path', node: getNodeName(stack), path }, { stack });
    if (holdsData(contents)) found.push(`the data in ${path}`);
  }
  return found;
}
