// Reads the values of `ref+cluster://` and `ref+stack://` from a live Swarm.
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import { findService, listLiveTasks } from '../../core/swarm/stack-objects.ts';
import type { ClusterKey } from '../../refs/cluster.ts';
import type { Facts } from '../../refs/facts.ts';

export function readClusterFacts({ nodes }: ObservedSwarm): Facts<ClusterKey> {
  const leader = nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader);
  // A leader may report 0.0.0.0 as its node address, but its manager address is the advertised one.
  const advertised = leader?.ManagerStatus?.Addr?.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  return {
    'node-count': nodes.filter(({ Status }) => Status.State === 'ready').length,
    'leader-ip': advertised ?? leader?.Status.Addr ?? null,
  };
}

/** Returns the container of the service's first running task, or null if none is running. */
export function findTaskContainer(swarm: ObservedSwarm, project: string, key: string): string | null {
  const service = findService(swarm, project, key);
  const [first] = (service ? listLiveTasks(swarm, service) : [])
    .filter(({ Status }) => Status.State === 'running')
    .sort((left, right) => (left.Slot ?? 0) - (right.Slot ?? 0));
  return first?.Status.ContainerStatus?.ContainerID ?? null;
}
