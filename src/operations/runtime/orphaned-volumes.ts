// Records the volumes that an uninstall leaves behind, so that they can be listed, purged or found again.
import type { Applied } from '../../core/state/applied.ts';
import type { Observed } from '../../core/state/observed.ts';
import { listConstraints, listEligibleNodes } from '../../core/swarm/constraints.ts';
import type { ObservedSwarm, TaskSpec } from '../../core/swarm/objects.ts';
import { requireSwarm } from '../../core/swarm/require-swarm.ts';
import { getHostname, listServices, listTasksBySlot } from '../../core/swarm/service-report.ts';
import { hasEnded } from '../../core/swarm/stack-objects.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Returns the host names of the nodes on which tasks use each named volume. A stopped service has no tasks, so then
 * `findRecorded` or its placement constraints tell where the volume may be.
 */
export function locateSwarmVolumes(
  { project, desired }: Applied,
  swarm: ObservedSwarm,
  findRecorded: (volume: string) => readonly string[] | undefined = () => undefined,
): ReadonlyMap<string, readonly string[]> {
  const tasks = listServices(swarm, project).flatMap((service) => {
    const started = listTasksBySlot(swarm, service).filter(({ Status }) => Status.ContainerStatus?.ContainerID);
    return started.every(hasEnded) ? started : started.filter((task) => !hasEnded(task));
  });
  function findHosts(volume: string): readonly string[] {
    const mounts = ({ ContainerSpec }: TaskSpec) => ContainerSpec.Mounts?.some(({ Source }) => Source === volume);
    const used = tasks.filter(({ Spec }) => mounts(Spec)).map(({ NodeID = '' }) => getHostname(swarm, NodeID));
    if (used.length > 0) return used;
    const eligible = (desired.swarm?.services ?? [])
      .filter(({ spec }) => mounts(spec.TaskTemplate))
      .flatMap(({ spec }) => listEligibleNodes(swarm.nodes, listConstraints(spec)));
    return findRecorded(volume) ?? eligible.map(({ ID }) => getHostname(swarm, ID));
  }
  const mounted = desired.services.flatMap(({ volumes }) => volumes);
  const owned = desired.volumes.filter(({ name, external }) => !external && mounted.includes(name));
  return new Map(owned.map(({ name }) => [name, [...new Set(findHosts(name))].sort()]));
}

/** Records the volumes that the stack's uninstall will leave behind. Call it before anything is removed. */
export function recordOrphanedVolumes({ state, clock }: Dependencies, applied: Applied, observed: Observed): void {
  const { stack, project } = applied;
  const { orphaned } = state.volume;
  const sinceMs = clock.nowMs();
  if (applied.runtime !== 'swarm') {
    for (const { name: volume } of observed.volumes.filter((volume) => volume.project === project))
      orphaned.put(toVolumeKey(stack, volume), { volume, stack, sinceMs });
    return;
  }
  // When an interrupted uninstall is repeated, the tasks are already gone.
  const findRecorded = (volume: string): readonly string[] | undefined => {
    const record = orphaned.get(toVolumeKey(stack, volume));
    return record && record.sinceMs >= applied.atMs ? record.swarmNodes : undefined;
  };
  for (const [volume, swarmNodes] of locateSwarmVolumes(applied, requireSwarm(observed), findRecorded))
    orphaned.put(toVolumeKey(stack, volume), { volume, stack, sinceMs, swarmNodes });
}
