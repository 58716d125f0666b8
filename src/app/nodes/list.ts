// Reports the state of each node.
import { asFault, type FaultCode } from '../../core/fault.ts';
import { describeUnencrypted } from '../../core/spec/unencrypted-node.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { getConnection, verifyEngine } from '../../operations/nodes/engine-identity.ts';
import { listNodeStacks, listNodesInUse } from '../../operations/nodes/nodes-in-use.ts';
import type { EngineIdentity } from '../../ports/node-connection.ts';
import { listInventory } from '../../state/inventory.ts';

export interface NodeStatus {
  readonly name: string;
  readonly address: string;
  readonly state: 'Ready' | 'Unreachable' | 'EngineChanged' | 'EngineDuplicate' | 'NotConfigured';
  /** The engine that answers at the address, or null if none does. */
  readonly engine: EngineIdentity | null;
  /** The engine on which the stacks were deployed, or null before the first contact. */
  readonly recordedEngineId: string | null;
  /** The IDs of the deployed stacks. */
  readonly stacks: readonly string[];
  readonly error: { readonly code: FaultCode; readonly message: string } | null;
  readonly warning: string | null;
}

const STATES: Partial<Record<FaultCode, NodeStatus['state']>> = {
  ENGINE_CHANGED: 'EngineChanged',
  ENGINE_DUPLICATE: 'EngineDuplicate',
  NODE_UNKNOWN: 'NotConfigured',
};

/**
 * Contacts the nodes in parallel. Also lists the nodes that have stacks but are no longer in the settings. An unused
 * `local` is listed only if it is ready.
 */
export async function listNodes(ctx: OperationContext): Promise<readonly NodeStatus[]> {
  const withStacks = listInventory(ctx.deps).map(({ stack }) => getNodeName(stack));
  const names = [...new Set([...ctx.nodeNames, ...withStacks])].sort();
  const nodes = await Promise.all(names.map((name) => inspectNode(ctx, name)));
  const inUse = listNodesInUse(ctx);
  return nodes.filter(({ name, state }) => name !== LOCAL_NODE || state === 'Ready' || inUse.includes(name));
}

export async function inspectNode({ deps }: OperationContext, name: string): Promise<NodeStatus> {
  let engine: EngineIdentity | null = null;
  let error: NodeStatus['error'] = null;
  try {
    engine = await getConnection(deps, name).identify();
    verifyEngine(deps, name, engine);
  } catch (cause) {
    const { code, message } = asFault(cause, 'ENGINE_UNREACHABLE');
    error = { code, message };
  }
  const connection = deps.nodeConnections?.get(name);
  const record = deps.state.controller.engines.get(name);
  return {
    name,
    address: connection?.address ?? record?.address ?? '',
    state: error ? (STATES[error.code] ?? 'Unreachable') : 'Ready',
    engine,
    recordedEngineId: record?.id ?? null,
    stacks: listNodeStacks(deps, name),
    error,
    warning: connection?.isUnencrypted ? describeUnencrypted(name) : null,
  };
}
