// Finds the ports, container names and services that pass from a pruned stack to a declared one.

import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { filterByNode } from '../../state/inventory.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import {
  addressesOverlap,
  formatPort,
  indexPortClaims,
  listDeclaredNames,
  listDeclaredPorts,
} from './port-and-name-claims.ts';
import { listFormerNames } from './renamed-stacks.ts';

export interface Handover {
  /** The stack that is being pruned. */
  readonly predecessor: Applied;
  /** The resource that the successor takes over, such as `port 8080/tcp` or `container name proxy`. */
  readonly resource: string;
  readonly successor: string;
}

/**
 * Finds the pruned stacks whose port or container name one of `stacks` needs, or that it is a rename of. Each is removed
 * just before its successor starts, and keeps running if the successor cannot be deployed. `stacks` and `index` belong
 * to one node.
 */
export function findHandovers(
  stacks: readonly EvaluatedStack[],
  index: ObservedIndex,
  pruned: readonly Applied[],
): readonly Handover[] {
  const outgoing = stacks[0] ? filterByNode(pruned, getNodeName(stacks[0].name)) : [];
  if (outgoing.length === 0) return [];
  const taken = indexPortClaims(index, (project) => project);
  const formerNames = new Map(stacks.map((stack) => [stack.name, listFormerNames(stack, outgoing)]));
  return outgoing.flatMap((predecessor): Handover[] => {
    const names = new Set((index.containers.get(predecessor.project) ?? []).map((container) => container.name));
    for (const { name, resolved } of stacks) {
      for (const { port } of listDeclaredPorts(resolved.desired)) {
        const claims = taken.get(formatPort(port)) ?? [];
        if (
          claims.some((claim) => claim.project === predecessor.project && addressesOverlap(claim.hostIp, port.hostIp))
        )
          return [{ predecessor, resource: `port ${formatPort(port)}`, successor: name }];
      }
      const wanted = listDeclaredNames(resolved.desired).find((entry) => names.has(entry.name));
      if (wanted) return [{ predecessor, resource: `container name ${wanted.name}`, successor: name }];
    }
    const renamed = stacks.find(({ name }) => formerNames.get(name)?.includes(predecessor));
    return renamed ? [{ predecessor, resource: 'services', successor: renamed.name }] : [];
  });
}
