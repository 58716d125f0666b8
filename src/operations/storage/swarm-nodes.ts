// Reaches the Swarm nodes that hold a stack's data. A node that is down or not configured cannot be looked into.
import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Location } from '../../core/storage/location.ts';
import { listStackTasks } from '../../core/storage/stack-uses.ts';
import { getHostname } from '../../core/swarm/constraints.ts';
import type { ObservedSwarm, SwarmNode } from '../../core/swarm/objects.ts';
import type { Dependencies } from '../dependencies.ts';

const NODE_TIMEOUT_MS = 10_000;

export async function findDependencies(
  deps: Dependencies,
  swarm: ObservedSwarm,
  { ID, Status }: SwarmNode,
): Promise<Dependencies | null> {
  if (ID === swarm.localNodeId) return deps;
  if (Status.State !== 'ready') return null;
  const probes = [...(deps.nodePorts ?? [])].map(async ([node, ports]): Promise<Dependencies> => {
    if ((await ports.swarm.readNodeId(AbortSignal.timeout(NODE_TIMEOUT_MS))) === ID) return { ...deps, ...ports, node };
    throw new Error(`node ${node} is another engine`);
  });
  return Promise.any(probes).catch(() => null);
}

/**
 * Returns a function that finds the dependencies of the node that has a location, or null if that node cannot be
 * reached. `deps` and `index` belong to the stack's own node.
 */
export const createLocator =
  (deps: Dependencies, { observed: { swarm } }: ObservedIndex) =>
  async ({ swarmNode }: Location): Promise<Dependencies | null> => {
    if (swarmNode === undefined) return deps;
    // A host that joined the cluster again is listed twice.
    const node = swarm?.nodes.find((node) => getHostname(node) === swarmNode && node.Status.State === 'ready');
    return swarm && node ? findDependencies(deps, swarm, node) : null;
  };

export interface ObservedNode {
  readonly deps: Dependencies;
  readonly index: ObservedIndex;
  /** The host name of a Swarm node. */
  readonly swarmNode?: string;
}

/** Observes the other nodes of the cluster that are wanted, as far as they answer. */
export async function observeOtherNodes(
  deps: Dependencies,
  { observed: { swarm } }: ObservedIndex,
  isWanted: (node: SwarmNode) => boolean,
): Promise<readonly ObservedNode[]> {
  if (!swarm) return [];
  const observe = async (node: SwarmNode): Promise<ObservedNode[]> => {
    const holder = await findDependencies(deps, swarm, node);
    const signal = AbortSignal.timeout(NODE_TIMEOUT_MS);
    const observed = await holder?.engine.observe({ inspect: 'known', signal }).catch(() => undefined);
    return holder && observed ? [{ deps: holder, index: indexObserved(observed), swarmNode: getHostname(node) }] : [];
  };
  const others = swarm.nodes.filter((node) => node.ID !== swarm.localNodeId && isWanted(node));
  return (await Promise.all(others.map(observe))).flat();
}

/** Observes the other nodes that run tasks of the stack, as far as they answer. */
export async function observeWorkers(
  deps: Dependencies,
  index: ObservedIndex,
  project: string,
): Promise<readonly ObservedIndex[]> {
  const { swarm } = index.observed;
  const tasks = swarm ? listStackTasks(swarm, project) : [];
  const workers = await observeOtherNodes(deps, index, ({ ID }) => tasks.some(({ NodeID }) => NodeID === ID));
  return workers.map((worker) => worker.index);
}
