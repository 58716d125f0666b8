// Evaluates placement constraints as Swarm's scheduler does, to tell on which nodes a service may run.
import type { ServiceSpec, SwarmNode } from './objects.ts';

export const getHostname = (node: SwarmNode): string => node.Description?.Hostname ?? node.ID;

export const listConstraints = (spec: ServiceSpec): readonly string[] => spec.TaskTemplate.Placement?.Constraints ?? [];

export const toNodeConstraint = (swarmNodeId: string): string => `node.id==${swarmNodeId}`;

function parseConstraint(text: string): { key: string; isEqual: boolean; value: string } | null {
  const [, key, operator, value] = /^\s*([^=!\s]+)\s*(==|!=)\s*(.*?)\s*$/.exec(text) ?? [];
  return key === undefined || value === undefined ? null : { key, isEqual: operator === '==', value };
}

/** Returns undefined for a key that Swarm does not know. A missing label counts as empty. */
function readAttribute(node: SwarmNode, key: string): string | undefined {
  const [, scope, label] = /^(node|engine)\.labels\.(.+)$/i.exec(key) ?? [];
  if (label !== undefined)
    return (scope?.toLowerCase() === 'node' ? node.Spec.Labels : node.Description?.Engine?.Labels)?.[label] ?? '';
  return new Map([
    ['node.id', node.ID],
    ['node.hostname', node.Description?.Hostname ?? ''],
    ['node.ip', node.Status.Addr ?? ''],
    ['node.role', node.Spec.Role],
    ['node.platform.os', node.Description?.Platform?.OS ?? ''],
    ['node.platform.arch', node.Description?.Platform?.Architecture ?? ''],
  ]).get(key.toLowerCase());
}

function meetsConstraint(node: SwarmNode, text: string): boolean {
  const constraint = parseConstraint(text);
  if (!constraint) return false;
  const { key, isEqual, value } = constraint;
  // A constraint on a subnet is not evaluated, and every node meets it. At worst, a service that is tied to one node is
  // then treated as free to move.
  if (key.toLowerCase() === 'node.ip' && value.includes('/')) return true;
  const actual = readAttribute(node, key);
  return actual !== undefined && (actual.toLowerCase() === value.toLowerCase()) === isEqual;
}

/** Includes the nodes that are down or drained, because they may return. */
export function listEligibleNodes(nodes: readonly SwarmNode[], constraints: readonly string[]): readonly SwarmNode[] {
  // A host that left the cluster and joined it again is still listed under its former ID.
  const isSuperseded = (node: SwarmNode): boolean =>
    node.Status.State === 'down' &&
    nodes.some((other) => other.Status.State === 'ready' && getHostname(other) === getHostname(node));
  return nodes.filter((node) => !isSuperseded(node) && constraints.every((text) => meetsConstraint(node, text)));
}

/** Returns the only node that meets the constraints, or null. */
export function findPinnedNode(nodes: readonly SwarmNode[], constraints: readonly string[]): SwarmNode | null {
  const [first, ...others] = listEligibleNodes(nodes, constraints);
  return first && others.length === 0 ? first : null;
}

/** Whether a constraint can select a single node. Without a cluster, a label is assumed to be on one node only. */
export const mayPinToNode = (constraints: readonly string[]): boolean =>
  constraints.some((text) => {
    const constraint = parseConstraint(text);
    return constraint?.isEqual && /^(node\.(id|hostname|ip)$|(node|engine)\.labels\.)/i.test(constraint.key);
  });
