// Decides whether the engine at a node's address may be used. The node's connection asks before its first call to an
// engine and after every reconnection, so no operation can act on a refused one.
import { Fault } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import type { EngineIdentity, NodeConnection } from '../../ports/node-connection.ts';
import type { Dependencies } from '../dependencies.ts';
import { listNodeStacks } from './nodes-in-use.ts';

type IdentityDependencies = Pick<Dependencies, 'store' | 'state' | 'nodeConnections'>;

/** Records the engine if it is acceptable. Throws ENGINE_CHANGED or ENGINE_DUPLICATE otherwise. */
export function verifyEngine(deps: IdentityDependencies, node: string, engine: EngineIdentity): void {
  if (engine.id === '') return;
  const refusal = findEngineChange(deps, node, engine) ?? findDuplicate(deps, node, engine);
  if (refusal) throw refusal;
  recordEngine(deps, node, engine);
}

/** Records which engine answers at the node's address. It writes only if something has changed. */
export function recordEngine(
  deps: IdentityDependencies,
  node: string,
  { id, hostname }: EngineIdentity,
  confirmedDistinct: readonly string[] = [],
): void {
  const { engines } = deps.state.controller;
  const before = engines.get(node);
  const distinctFrom = [...new Set([...(before?.id === id ? (before.distinctFrom ?? []) : []), ...confirmedDistinct])];
  const { address } = getConnection(deps, node);
  const isKnown = before?.id === id && before.hostname === hostname && before.address === address;
  if (isKnown && confirmedDistinct.length === 0) return;
  engines.put(node, { id, hostname, address, ...(distinctFrom.length > 0 ? { distinctFrom } : {}) });
}

export function getConnection(deps: Pick<Dependencies, 'nodeConnections'>, node: string): NodeConnection {
  const connection = deps.nodeConnections?.get(node);
  if (!connection) throw new Fault('NODE_UNKNOWN', `node ${node} is not configured`, { data: { node } });
  return connection;
}

/**
 * Lists the other nodes whose recorded engine has this ID, unless the operator has confirmed that they are distinct.
 */
export function listTwins(deps: IdentityDependencies, node: string, id: string): readonly string[] {
  const records = deps.state.controller.engines.entries();
  const own = records.get(node);
  return [...records].flatMap(([other, record]) => {
    const connection = deps.nodeConnections?.get(other);
    if (other === node || record.id !== id || !connection) return [];
    if (record.distinctFrom?.includes(node) || (own?.id === id && own.distinctFrom?.includes(other))) return [];
    // Without stacks, neither an unused `local` nor a node that has moved to another address has a claim to the engine.
    const isCurrent = connection.isConfigured && connection.address === record.address;
    return isCurrent || listNodeStacks(deps, other).length > 0 ? [other] : [];
  });
}

/**
 * Returns a fault if the node has stacks on another engine than the one that answers now. If no engine is recorded for
 * the node, the first one that answers is trusted, even if the node has stacks.
 */
function findEngineChange(deps: IdentityDependencies, node: string, { id }: EngineIdentity): Fault | null {
  const recorded = deps.state.controller.engines.get(node);
  if (!recorded || recorded.id === id) return null;
  const stacks = listNodeStacks(deps, node);
  if (stacks.length === 0) return null;
  return new Fault(
    'ENGINE_CHANGED',
    `the Docker engine at ${getConnection(deps, node).address} is not the one on which node ${node} has ${plural(stacks.length, 'stack')}: its ID is ${id}, not ${recorded.id}. Correct the address, or run \`windlass nodes accept ${node}\``,
    { data: { node, engineId: id, recordedEngineId: recorded.id } },
  );
}

/** Of two nodes with one engine, the one with stacks keeps it, or else the one that reached it first. */
function findDuplicate(deps: IdentityDependencies, node: string, { id }: EngineIdentity): Fault | null {
  const hasStacks = (name: string): boolean => listNodeStacks(deps, name).length > 0;
  const connection = getConnection(deps, node);
  const isRecorded = deps.state.controller.engines.get(node)?.id === id;
  const owner = listTwins(deps, node, id).find((other) =>
    hasStacks(node) === hasStacks(other)
      ? !isRecorded || !(connection.isConfigured || hasStacks(node))
      : hasStacks(other),
  );
  if (owner === undefined) return null;
  return new Fault(
    'ENGINE_DUPLICATE',
    `node ${node} at ${connection.address} has the same Docker engine ID as node ${owner}: ${id}. Keep one of them, or run \`windlass nodes accept ${node}\` if they are different machines`,
    { data: { node, otherNode: owner, engineId: id } },
  );
}
