// Decides whether the Swarm behind a manager may be used for a node. Managers come and go, so the cluster's ID counts.
import { Fault } from '../../core/fault.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { ClusterCheck } from '../../ports/swarm.ts';
import type { Dependencies } from '../dependencies.ts';

type ClusterDependencies = Pick<Dependencies, 'store' | 'state'>;

/** Lists the IDs of the stacks that may have objects in the node's Swarm. */
export function listSwarmStacks({ store, state }: ClusterDependencies, node: string): readonly string[] {
  const records = [...store.allApplied(), ...state.stack.installing.list()];
  const onSwarm = records.filter(({ stack, runtime }) => runtime === 'swarm' && getNodeName(stack) === node);
  return [...new Set(onSwarm.map(({ stack }) => stack))].sort();
}

/**
 * Creates the check that a manager belongs to the node's Swarm. The first cluster that answers is recorded. Another one
 * replaces it only if the node's own engine reports it, and only while the node has no Swarm stacks.
 */
export function createClusterCheck(deps: ClusterDependencies, node: string): ClusterCheck {
  const { clusters } = deps.state.controller;
  return {
    isKnown: () => clusters.get(node) !== null,
    verify({ clusterId, address, isOwn }) {
      const recorded = clusters.get(node)?.id;
      if (recorded === clusterId) return;
      if (recorded !== undefined && (!isOwn || listSwarmStacks(deps, node).length > 0))
        throw new Fault(
          'SWARM_CHANGED',
          `the manager at ${address} belongs to another Swarm than node ${node}: its cluster ID is ${clusterId}, not ${recorded}`,
          { data: { node, clusterId, recordedClusterId: recorded } },
        );
      clusters.put(node, { id: clusterId });
    },
  };
}
