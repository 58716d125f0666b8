// Finds the configured node behind a node of a Swarm. They are matched by the ID that each engine reports, because a name
// in windlass.yaml says nothing about the host.
import { Fault } from '../../../core/fault.ts';
import { getHostname } from '../../../core/swarm/constraints.ts';
import type { ObservedSwarm } from '../../../core/swarm/objects.ts';
import type { OperationContext } from '../../context.ts';

const PROBE_TIMEOUT_MS = 15_000;

export interface ClusterEngines {
  /** The configured nodes that answered and belong to the cluster, by their ID in it. */
  readonly contexts: ReadonlyMap<string, OperationContext>;
  /** The configured nodes that did not answer. Any of them may belong to the cluster. */
  readonly unreachable: readonly string[];
}

/**
 * Asks each configured node for its Swarm node ID. Returns as soon as the `wanted` IDs are found, so that an unrelated
 * node that is down causes no delay.
 */
export async function listClusterEngines(
  ctx: OperationContext,
  swarm: ObservedSwarm,
  signal: AbortSignal,
  wanted: readonly string[] = swarm.nodes.map(({ ID }) => ID),
): Promise<ClusterEngines> {
  const contexts = new Map<string, OperationContext>();
  const unreachable: string[] = [];
  const found = Promise.withResolvers<void>();
  const probes = ctx.nodeNames.map(async (name) => {
    const node = ctx.unrouted.forNode(name);
    try {
      const id = await node.deps.swarm.readNodeId(AbortSignal.any([signal, AbortSignal.timeout(PROBE_TIMEOUT_MS)]));
      if (id !== null && wanted.includes(id)) contexts.set(id, node);
    } catch {
      unreachable.push(name);
    }
    if (wanted.every((id) => contexts.has(id))) found.resolve();
  });
  await Promise.race([Promise.all(probes), found.promise]);
  signal.throwIfAborted();
  return { contexts: new Map(contexts), unreachable: unreachable.toSorted() };
}

/**
 * Creates the error for a Swarm node that Windlass cannot reach. The message starts with "Swarm node HOST SUBJECT",
 * where `subject` is a phrase such as "holds volume data".
 */
export function createMissingNodeFault(
  swarm: ObservedSwarm,
  { unreachable }: ClusterEngines,
  swarmNodeId: string,
  subject: string,
): Fault {
  const node = swarm.nodes.find(({ ID }) => ID === swarmNodeId);
  const hostname = node ? getHostname(node) : swarmNodeId;
  const data = { swarmNode: hostname, swarmNodeId };
  const start = `Swarm node ${hostname} ${subject}`;
  if (unreachable.length === 0)
    return new Fault('SWARM_NODE_UNKNOWN', `${start}, but it is not among the \`nodes\` in windlass.yaml`, { data });
  const message = `${start}, but it is not among the nodes that answer; unreachable: ${unreachable.join(', ')}`;
  return new Fault('ENGINE_UNREACHABLE', message, { data: { ...data, unreachable } });
}

/**
 * Returns the context of the configured node that has this Swarm node ID. If none has, throws SWARM_NODE_UNKNOWN, or
 * ENGINE_UNREACHABLE if it may be a node that does not answer.
 */
export async function findNodeContext(
  ctx: OperationContext,
  swarm: ObservedSwarm,
  swarmNodeId: string,
  signal: AbortSignal,
  subject = 'runs the task',
): Promise<OperationContext> {
  const engines = await listClusterEngines(ctx, swarm, signal, [swarmNodeId]);
  const found = engines.contexts.get(swarmNodeId);
  if (!found) throw createMissingNodeFault(swarm, engines, swarmNodeId, subject);
  return found;
}
