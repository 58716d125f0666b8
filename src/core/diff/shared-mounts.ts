// Compares the mounts that a container copied with `volumes_from: container:NAME` with those of that container now.
// The copy is made at creation and outlives its source, so only a source with other mounts requires a new container.

import type { DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { listSettings } from '../state/service-fields.ts';
import { listServiceMounts } from '../state/service-mounts.ts';
import { listAnonymousMounts } from './containers.ts';
import { findExternalContainer } from './namespaces.ts';
import type { ObservedIndex } from './observed-index.ts';

/** Lists the external containers in `volumes_from`. */
export const listMountProviders = (service: DesiredService): readonly string[] =>
  listSettings(service, /^volumes_from\./).flatMap((value) => /^container:([^:]*)/.exec(value)?.[1] ?? []);

/** Lists the external containers whose namespaces or volumes the service shares. */
export const listJoinedContainers = (service: DesiredService): readonly string[] => [
  ...(service.strangers ?? []),
  ...listMountProviders(service),
];

/**
 * Finds an external container in `volumes_from` that was recreated with a mount that `container` lacks. Anonymous
 * volumes are ignored, because `container` may hold the last reference to the data in the old volume.
 */
export function findChangedMountProvider(
  index: ObservedIndex,
  service: DesiredService,
  container: ObservedContainer,
): string | undefined {
  // At the same target, the service's own mount wins over a shared one, and a later entry of `volumes_from` over an
  // earlier one.
  const taken = new Set(listServiceMounts(service).map(({ target }) => target));
  return listMountProviders(service).findLast((name) => {
    const provider = findExternalContainer(index, name);
    const shared = provider?.mounts.filter(({ destination }) => !taken.has(destination)) ?? [];
    for (const { destination } of shared) taken.add(destination);
    if (!provider || provider.createdAtMs < container.createdAtMs) return false;
    return shared.some(
      (mount) =>
        (mount.kind === 'bind' ||
          (mount.kind === 'volume' && !listAnonymousMounts(provider).includes(mount.destination))) &&
        !container.mounts.some(
          ({ destination, name, source }) =>
            destination === mount.destination &&
            (mount.kind === 'volume' ? name === mount.name : source === mount.source),
        ),
    );
  });
}
