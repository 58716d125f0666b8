// Tells whether a node has a Swarm stack, so that the other nodes are never asked for their cluster.
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Dependencies } from '../dependencies.ts';

export function createSwarmUsageCheck(
  node: string,
  { store, state }: Pick<Dependencies, 'store' | 'state'>,
  isDeclared: () => boolean,
): () => boolean {
  // A stack is declared before it is deployed, so the inventory of a node without one is read only once.
  let mayBeDeployed = true;
  return () => {
    mayBeDeployed =
      isDeclared() ||
      (mayBeDeployed &&
        [...store.allApplied(), ...state.stack.installing.list()].some(
          ({ stack, runtime }) => runtime === 'swarm' && getNodeName(stack) === node,
        ));
    return mayBeDeployed;
  };
}
