// Tells whether a node has a Swarm stack, so that the other nodes are never asked for their cluster.
import type { Dependencies } from '../dependencies.ts';
import { listSwarmStacks } from '../nodes/cluster-identity.ts';

export function createSwarmUsageCheck(
  node: string,
  deps: Pick<Dependencies, 'store' | 'state'>,
  isDeclared: () => boolean,
): () => boolean {
  // A stack is declared before it is deployed, so the inventory of a node without one is read only once.
  let mayBeDeployed = true;
  return () => {
    mayBeDeployed = isDeclared() || (mayBeDeployed && listSwarmStacks(deps, node).length > 0);
    return mayBeDeployed;
  };
}
