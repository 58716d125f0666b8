// Tells the nodes that matter from a `local` node that is only there by default.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { filterByNode, listInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';

/** Lists the IDs of the stacks that may have resources on the node. */
export const listNodeStacks = (deps: Pick<Dependencies, 'store' | 'state'>, node: string): readonly string[] =>
  filterByNode(listInventory(deps), node)
    .map(({ stack }) => stack)
    .sort();

/**
 * Lists the configured nodes. A controller of other nodes may have no engine of its own, so `local` counts only if it
 * is configured, or if a stack is deployed on it or declared for it in `fleet`.
 */
export function listNodesInUse(ctx: OperationContext, fleet?: LoadedFleet | null): readonly string[] {
  const { deps, nodeNames } = ctx;
  const usesLocal =
    nodeNames.length === 1 ||
    deps.nodeConnections?.get(LOCAL_NODE)?.isConfigured === true ||
    [...(fleet?.stacks.keys() ?? [])].some((stack) => getNodeName(stack) === LOCAL_NODE) ||
    listNodeStacks(deps, LOCAL_NODE).length > 0;
  return usesLocal ? nodeNames : nodeNames.filter((name) => name !== LOCAL_NODE);
}
