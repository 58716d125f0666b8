// Lists the storage of one stack: what the engine shows, and what it showed for the containers that are gone.

import { listProjectContainers } from '../diff/containers.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import { isStrictlyWithin } from '../paths.ts';
import type { Desired } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { type ContainerMount, listServiceMounts } from '../state/service-mounts.ts';
import { getNodeName } from '../state/stack-id.ts';
import { getHostname } from '../swarm/constraints.ts';
import type { ObservedSwarm, SwarmTask } from '../swarm/objects.ts';
import { listLiveTasks, listStackServices } from '../swarm/stack-objects.ts';
import { descend, isAnonymous, isSameLocation, isUnknownPath, type Location } from './location.ts';
import { isVolume, type RecordedUse } from './record.ts';
import { listContainerUses, listTaskUses, locateMount, type Use } from './uses.ts';

type Stack = Pick<Desired, 'stack' | 'project' | 'swarm'>;

export const listStackTasks = (swarm: ObservedSwarm, project: string): readonly SwarmTask[] =>
  listStackServices(swarm, project).flatMap((service) => listLiveTasks(swarm, service));

/** `workers` are observations of other Swarm nodes. Only a task's own node shows its anonymous volumes. */
export function listObservedUses(
  { stack, project, swarm: isSwarm }: Stack,
  index: ObservedIndex,
  workers: readonly ObservedIndex[] = [],
): readonly Use[] {
  const node = getNodeName(stack);
  if (!isSwarm)
    return listContainerUses(listProjectContainers(index, project), index, { node }).filter(
      ({ location }) => !isVolume(location) || location.name !== '',
    );
  const { swarm } = index.observed;
  if (!swarm) return [];
  const live = new Map(listStackTasks(swarm, project).map((task) => [task.Status.ContainerStatus?.ContainerID, task]));
  const anonymous = [index, ...workers].flatMap((engine) =>
    engine.observed.containers.flatMap((container) => {
      const host = swarm.nodes.find(({ ID }) => ID === live.get(container.id)?.NodeID);
      const uses = host ? listContainerUses([container], engine, { node, swarmNode: getHostname(host) }) : [];
      return uses.filter(({ isEphemeral }) => isEphemeral);
    }),
  );
  const declared = listTaskUses(swarm, project, node).filter(
    (use) => !use.isEphemeral || (live.has(use.container) && !anonymous.some((other) => isSameMount(use, other))),
  );
  // An anonymous volume that a container shows counts only if the Swarm service declares no mount in its place.
  return [...declared, ...anonymous.filter((use) => !declared.some((other) => isSameMount(use, other)))];
}

/**
 * Whether two entries describe one mount. The same container and target are enough, because a container's mounts never
 * change, even if one observation knows more about them than another.
 */
export const isSameMount = (a: Use, b: Use): boolean =>
  a.service === b.service &&
  a.target === b.target &&
  ((a.container !== undefined && a.container === b.container) || isSameLocation(a.location, b.location));

export interface KnownUses {
  readonly observed: readonly Use[];
  /** The recorded uses that the engine no longer shows. */
  readonly absent: readonly RecordedUse[];
}

/**
 * Combines the observed mounts with the recorded ones. A mount that was made read-only still counts as writable,
 * because what the service wrote there is still its data.
 */
export function mergeUses(observed: readonly Use[], recorded: readonly RecordedUse[]): KnownUses {
  const wasWritable = ({ location }: Use): boolean =>
    recorded.some((use) => use.isWritable && isSameLocation(use.location, location));
  const isOnlyReader = (use: Use): boolean =>
    !use.isWritable && !observed.some((other) => other.isWritable && isSameLocation(other.location, use.location));
  return {
    observed: observed.map((use) => (isOnlyReader(use) && wasWritable(use) ? { ...use, isWritable: true } : use)),
    absent: recorded.filter((use) => !observed.some((other) => isSameMount(use, other))),
  };
}

/**
 * Lists the mounts of a stored definition. They are used where Windlass has neither containers nor a record of them.
 */
export function listDefinedUses({ stack, services }: Desired, index?: ObservedIndex): readonly Use[] {
  const host = { node: getNodeName(stack) };
  const locate = (mount: ContainerMount): readonly Location[] => {
    if (mount.kind === 'unknown') return [{ kind: 'path', ...host, path: '' }];
    if (mount.kind === 'bind') return locateMount(host, { type: 'bind', source: mount.path });
    return mount.kind === 'volume' ? locateMount(host, { ...mount, type: 'volume', source: mount.name }, index) : [];
  };
  return services.flatMap((service) =>
    listServiceMounts(service).flatMap((mount) =>
      locate(mount).map((location) => ({
        service: service.name,
        target: mount.target,
        location,
        isWritable: mount.isWritable,
      })),
    ),
  );
}

/**
 * Lists all that is known of a stack's mounts. What the engine shows counts first, then what Windlass has recorded, and
 * the Compose definition fills the gaps.
 */
export function listKnownUses(desired: Desired, recorded: readonly Use[] = [], index?: ObservedIndex): readonly Use[] {
  const { observed, absent } = mergeUses(index ? listObservedUses(desired, index) : [], recorded);
  const seen = [...observed, ...absent];
  // A mount with an unknown path is skipped if the engine has shown the service's mounts. All its storage is then
  // known, so that mount can only be a socket or memory.
  const shown = [...seen, ...(index ? listProjectContainers(index, desired.project) : [])].map(
    ({ service }) => service,
  );
  const isGap = ({ service, target, location }: Use): boolean =>
    !(isUnknownPath(location) && shown.includes(service)) &&
    !seen.some((use) => use.service === service && use.target === target);
  return [...seen, ...listDefinedUses(desired, index).filter(isGap)];
}

type VolumeUse = Use & { readonly location: { readonly name: string } };

/**
 * Lists the recorded anonymous volumes of the services that others name in `volumes_from`. Once the container of such a
 * service is pruned, only the record tells whose volume the others mount.
 */
export const listProvidedVolumes = ({ services }: Desired, recorded: readonly Use[] = []): readonly VolumeUse[] =>
  recorded.flatMap(({ location, ...use }) =>
    isVolume(location) && isAnonymous(location) && services.some(({ parents }) => parents.includes(use.service))
      ? { ...use, location }
      : [],
  );

/** Lists the provided volumes whose owner has no container, and that another of the project's containers still mounts. */
export const listVolumesOfPruned = (
  desired: Desired,
  containers: readonly ObservedContainer[],
  recorded?: readonly Use[],
): readonly VolumeUse[] =>
  listProvidedVolumes(desired, recorded).filter(
    ({ service, location }) =>
      containers.every((container) => container.service !== service) &&
      containers.some(({ mounts }) => mounts.some(({ name }) => name === location.name)),
  );

/** Lists the writable mounts of the running containers of other Compose projects on the node. */
export function listOtherUses({ stack, project }: Stack, index: ObservedIndex): readonly Use[] {
  const others = index.observed.containers.filter(
    (container) => container.project !== '' && container.project !== project && container.state === 'running',
  );
  return listContainerUses(others, index, { node: getNodeName(stack) }).filter(({ isWritable }) => isWritable);
}

/** Lists the parts of mounted folders that a new, deeper mount will cover. */
export const listCoveredUses = (before: readonly Use[], after: readonly Use[]): readonly Use[] =>
  after.flatMap(({ service, target, isWritable }) => {
    const own = before.filter((use) => use.service === service);
    if (!isWritable || own.some((use) => use.target === target)) return [];
    const [parent] = own
      .filter((use) => isStrictlyWithin(target, use.target))
      .sort((a, b) => b.target.length - a.target.length);
    if (parent?.location.kind !== 'path') return [];
    return [{ ...parent, target, location: descend(parent.location, target.slice(parent.target.length + 1)) }];
  });

/**
 * Lists the storage behind anonymous volumes that a new container can get back after the old one was removed. That may
 * also be a named volume or a folder, which Compose has passed on to the anonymous volume that took its place in git. With
 * several replicas, nothing tells which container had which volume.
 */
export function listReattachable(desired: Desired, index: ObservedIndex, recorded: readonly Use[]): readonly Use[] {
  if (desired.swarm) return [];
  const containers = listProjectContainers(index, desired.project);
  const detached = recorded.filter(({ service, target, location, isWritable }) => {
    const declared = desired.services.find(({ name }) => name === service);
    if (declared?.replicas !== 1 || containers.some((container) => container.service === service)) return false;
    if (isVolume(location) ? !index.volumes.has(location.name) : isUnknownPath(location)) return false;
    if (isAnonymous(location)) return true;
    if (!isWritable || (isVolume(location) && location.subpath)) return false;
    return listServiceMounts(declared).some(
      (mount) => mount.kind === 'volume' && mount.name === '' && mount.target === target,
    );
  });
  return detached.filter((use) =>
    detached.every((other) => other === use || other.service !== use.service || other.target !== use.target),
  );
}
