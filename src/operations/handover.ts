// Finds the ports and container names that pass from a pruned stack to a declared one.
import type { ObservedIndex } from '../core/diff/index-observed.ts';
import type { Applied } from '../core/state/applied.ts';
import {
  addressesOverlap,
  type Claimant,
  formatPort,
  indexPortClaims,
  listDeclaredNames,
  listDeclaredPorts,
} from './claims.ts';

export interface Succession {
  /** The stack that is being pruned. */
  readonly leaver: Applied;
  /** The resource that the successor takes over, such as `port 8080/tcp` or `container name proxy`. */
  readonly what: string;
  readonly by: string;
}

/**
 * Finds the pruned stacks whose port or container name one of `stacks` needs. Each is removed just before its successor
 * starts, and keeps running if the successor cannot be deployed.
 */
export function successionsOf(
  stacks: readonly Claimant[],
  index: ObservedIndex,
  outgoing: readonly Applied[],
): readonly Succession[] {
  if (outgoing.length === 0) return [];
  const taken = indexPortClaims(index, (project) => project);
  return outgoing.flatMap((predecessor): Succession[] => {
    const names = new Set((index.containers.get(predecessor.project) ?? []).map((container) => container.name));
    for (const { name, resolved } of stacks) {
      for (const { port } of listDeclaredPorts(resolved.desired)) {
        const claims = taken.get(formatPort(port)) ?? [];
        if (
          claims.some((claim) => claim.project === predecessor.project && addressesOverlap(claim.hostIp, port.hostIp))
        )
          return [{ leaver: predecessor, what: `port ${formatPort(port)}`, by: name }];
      }
      const wanted = listDeclaredNames(resolved.desired).find((entry) => names.has(entry.name));
      if (wanted) return [{ leaver: predecessor, what: `container name ${wanted.name}`, by: name }];
    }
    return [];
  });
}
