// Warns about changes of a Swarm stack after which a service no longer uses the data that it has now.
import type { DiffInput } from '../diff/context.ts';
import { getHostname, listConstraints, listEligibleNodes } from './constraints.ts';
import type { ObservedSwarm, SwarmService } from './objects.ts';
import { getServiceKey, listLiveTasks } from './stack-objects.ts';
import { classifyVolume, listVolumeMounts, mountsVolume } from './volume-placement.ts';

/** Renaming a volume is allowed, but its data must not drop out of use silently. */
export function listLeftVolumes({ desired }: DiffInput, services: readonly SwarmService[]): readonly string[] {
  return services.flatMap((service) => {
    const key = getServiceKey(service, desired.project);
    const volumeAt = desired.services.find(({ name }) => name === key)?.volumeAt;
    return (service.Spec.TaskTemplate.ContainerSpec.Mounts ?? []).flatMap(({ Type, Source, Target }) => {
      const wanted = volumeAt?.[Target];
      // A restore reports its own switch to a new generation.
      if (Type !== 'volume' || !Source || !wanted || wanted === Source || /_g\d+$/.test(wanted)) return [];
      return [`volume ${Source} with the data of ${key} (${Target}) is left behind; ${key} gets the volume ${wanted}`];
    });
  });
}

/** Finds the local volumes on nodes that the declared constraints no longer allow. A volume does not follow its task. */
export function listStrandedVolumes(
  { desired }: DiffInput,
  swarm: ObservedSwarm,
  services: readonly SwarmService[],
): readonly string[] {
  return (desired.swarm?.services ?? []).flatMap(({ key, spec }) => {
    const service = services.find(({ Spec }) => Spec.Name === spec.Name);
    const volumes = listVolumeMounts(spec.TaskTemplate).filter((mount) => classifyVolume(mount) === 'local');
    if (!service || volumes.length === 0) return [];
    const allowed = listEligibleNodes(swarm.nodes, listConstraints(spec));
    const tasks = listLiveTasks(swarm, service);
    return volumes.flatMap(({ Source }) =>
      swarm.nodes
        .filter((node) => !allowed.includes(node))
        .filter(({ ID }) => tasks.some((task) => task.NodeID === ID && mountsVolume(task.Spec, Source)))
        .map(
          (node) =>
            `volume ${Source} with the data of ${key} is left behind on ${getHostname(node)}, which its constraints exclude; back it up first and restore it on the new node`,
        ),
    );
  });
}
