// Finds the containers that write to a service's data although the desired state does not share it with them.

import { isWithin } from '../paths.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { mayMountPath } from '../state/service-mounts.ts';
import { RUNNING } from './containers.ts';

type Mount = ObservedContainer['mounts'][number];

const usesStorage = (service: DesiredService, { kind, name, source }: Mount): boolean =>
  kind === 'volume'
    ? service.volumes.includes(name)
    : kind === 'bind' && mayMountPath(service, (own) => isWithin(own, source) || isWithin(source, own));

/**
 * Lists the running containers that must stop before `service` starts, because they write to its data. Their service
 * was renamed or removed, or no longer mounts that data.
 */
export function listLeavingWriters(
  desired: Desired,
  containers: readonly ObservedContainer[],
  service: DesiredService,
): readonly ObservedContainer[] {
  const active = containers.filter(({ state, oneOff }) => RUNNING.has(state) && !oneOff);
  const open = active.filter((container) => container.service === service.name).flatMap(({ mounts }) => mounts);
  return active.filter((container) => {
    const parents = desired.services.find(({ name }) => name === container.service)?.parents ?? [];
    // `volumes_from` gives a service the mounts of its parents.
    const declared = desired.services.filter(({ name }) => name === container.service || parents.includes(name));
    // A service that has the data open already was sharing it, and takes nothing over.
    return container.mounts.some(
      (mount) =>
        !mount.isReadOnly &&
        usesStorage(service, mount) &&
        !declared.some((other) => usesStorage(other, mount)) &&
        !open.some(({ name, source }) => name === mount.name && source === mount.source),
    );
  });
}
