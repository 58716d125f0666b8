// Compares the storage of single services, for the order in which a deploy starts and stops them.
import { listVolumesFrom } from '../compose/project.ts';
import { listProjectContainers } from '../diff/containers.ts';
import { findExternalContainer } from '../diff/namespaces.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import type { Desired } from '../state/desired.ts';
import { listSettings } from '../state/service-fields.ts';
import { getNodeName } from '../state/stack-id.ts';
import { overlaps } from './location.ts';
import { listDefinedUses } from './stack-uses.ts';
import { listContainerUses, type Use } from './uses.ts';

/** Lists what a new container of the service mounts, including what `volumes_from` gives it. */
export function listServiceUses(desired: Desired, index: ObservedIndex, name: string): readonly Use[] {
  const service = desired.services.find((candidate) => candidate.name === name);
  if (!service) return [];
  const host = { node: getNodeName(desired.stack) };
  const providers = listVolumesFrom({ volumes_from: listSettings(service, /^volumes_from\./) });
  const shared = providers.flatMap(({ kind, name: provider, readOnly }) => {
    const containers =
      kind === 'container'
        ? [findExternalContainer(index, provider) ?? []].flat()
        : listProjectContainers(index, desired.project).filter((container) => container.service === provider);
    const declared = kind === 'service' ? listServiceUses(desired, index, provider) : [];
    const uses = [...declared, ...listContainerUses(containers, index, host)];
    return uses.map((use) => ({ ...use, isWritable: use.isWritable && !readOnly }));
  });
  return [...listDefinedUses({ ...desired, services: [service] }, index), ...shared];
}

type Access = Pick<Use, 'location' | 'isWritable'>;

/** Finds one of `uses`, writable or not, that overlaps a writable mount of `writer`. */
export const findWrittenUse = (writer: readonly Access[], uses: readonly Use[]): Use | undefined =>
  uses.find((use) => writer.some(({ isWritable, location }) => isWritable && overlaps(location, use.location)));

/** Lists the services that newly write storage which `name` gives up, as after a rename. */
export function listSuccessors(before: Desired, after: Desired, index: ObservedIndex, name: string): readonly string[] {
  const writes = (desired: Desired, service: string, use: Use): boolean =>
    findWrittenUse(listServiceUses(desired, index, service), [use]) !== undefined;
  const givenUp = listServiceUses(before, index, name).filter((use) => use.isWritable && !writes(after, name, use));
  return after.services
    .filter(({ oneShot }) => oneShot !== true)
    .map((service) => service.name)
    .filter((other) => givenUp.some((use) => writes(after, other, use) && !writes(before, other, use)));
}
