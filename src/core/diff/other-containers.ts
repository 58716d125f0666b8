// Tells whether a stack's diff depends on containers outside its project.
import type { Desired } from '../state/desired.ts';
import { mayRemoveNetwork } from './networks.ts';
import type { ObservedIndex } from './observed-index.ts';
import { listJoinedContainers } from './shared-mounts.ts';

/**
 * Whether the stack's diff needs containers outside its project. That is so if a service shares the namespaces or
 * volumes of an external container, and for every Swarm stack, whose tasks belong to no Compose project.
 */
export const joinsOtherContainers = ({ swarm, services }: Desired): boolean =>
  Boolean(swarm) || services.some((service) => listJoinedContainers(service).length > 0);

/** Whether the observation lacks containers that could alter the changes of the stack's diff. */
export function lacksContainersForDiff(desired: Desired, index: ObservedIndex): boolean {
  const { onlyProjects } = index.observed;
  if (!onlyProjects) return false;
  return !onlyProjects.includes(desired.project) || joinsOtherContainers(desired) || mayRemoveNetwork(desired, index);
}
