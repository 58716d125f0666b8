// Records the volumes that an uninstall leaves behind, so that they can be listed, purged or found again.
import type { Applied } from '../../core/state/applied.ts';
import type { Observed } from '../../core/state/observed.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import { requireSwarm } from '../../core/swarm/require-swarm.ts';
import { getHostname, listServices, listTasksBySlot } from '../../core/swarm/service-report.ts';
import { hasEnded } from '../../core/swarm/stack-objects.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { Dependencies } from '../dependencies.ts';

/** Returns the host names of the nodes on which tasks use each named volume. A stopped service has none. */
export function locateSwarmVolumes(
  { project, desired }: Applied,
  swarm: ObservedSwarm,
): ReadonlyMap<string, readonly string[]> {
  const tasks = listServices(swarm, project).flatMap((service) => {
    const started = listTasksBySlot(swarm, service).filter(({ Status }) => Status.ContainerStatus?.ContainerID);
    return started.every(hasEnded) ? started : started.filter((task) => !hasEnded(task));
  });
  const findHosts = (volume: string): readonly string[] =>
    tasks
      .filter(({ Spec }) => Spec.ContainerSpec.Mounts?.some(({ Source }) => Source === volume))
      .map(({ NodeID = '' }) => getHostname(swarm, NodeID));
  const mounted = desired.services.flatMap(({ volumes }) => volumes);
  const owned = desired.volumes.filter(({ name, external }) => !external && mounted.includes(name));
  return new Map(owned.map(({ name }) => [name, [...new Set(findHosts(name))].sort()]));
}

/** Call this before anything is removed. */
export function recordOrphanedVolumes({ state, clock }: Dependencies, applied: Applied, observed: Observed): void {
  const { stack, project } = applied;
  const { orphaned } = state.volume;
  const sinceMs = clock.nowMs();
  if (applied.runtime !== 'swarm') {
    for (const { name: volume } of observed.volumes.filter((volume) => volume.project === project))
      orphaned.put(toVolumeKey(stack, volume), { volume, stack, sinceMs });
    return;
  }
  for (const [volume, hosts] of locateSwarmVolumes(applied, requireSwarm(observed))) {
    const key = toVolumeKey(stack, volume);
    // When an interrupted uninstall is repeated, the tasks are already gone.
    const swarmNodes = hosts.length > 0 ? hosts : (orphaned.get(key)?.swarmNodes ?? []);
    orphaned.put(key, { volume, stack, sinceMs, swarmNodes });
  }
}
