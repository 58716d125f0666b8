// Lists the storage that services use: now, as the engine shows it, and after a deploy, as the resolved model declares it.
// Memory, sockets and devices are no storage.
import { type ComposeProject, listMounts, listVolumesFrom, type ServiceMount } from '../compose/project.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { getHostname } from '../swarm/constraints.ts';
import { type Mount, NAMESPACE_LABEL, type ObservedSwarm } from '../swarm/objects.ts';
import { getServiceKey, isLive, listStackServices, listTasks } from '../swarm/stack-objects.ts';
import { cleanPath, isAnonymous, isHostResource, type Location, readBacking } from './location.ts';

/** A use of storage, which is one mount of one service. */
export interface Use {
  readonly service: string;
  /** The path in the container. */
  readonly target: string;
  readonly location: Location;
  readonly isWritable: boolean;
  /** The ID of the container that has the mount. Absent for a declared mount. */
  readonly container?: string;
  /** Docker deletes the data together with the container, as it does with the anonymous volumes of a Swarm task. */
  readonly isEphemeral?: true;
  /** The real target, if `target` is only where a new image expects the data. */
  readonly movedFrom?: string;
}

type Host = Pick<Location, 'node' | 'swarmNode'>;
type Options = Readonly<Record<string, string>>;

interface Source {
  readonly type: string;
  /** The name of a volume, or the path of a bind mount. */
  readonly source: string;
  readonly subpath?: string | undefined;
}

function locate(host: Host, { type, source, subpath }: Source, backing: ReturnType<typeof readBacking>): Location[] {
  if (type === 'bind')
    return isHostResource(cleanPath(source)) ? [] : [{ kind: 'path', ...host, path: cleanPath(source) }];
  if (type !== 'volume' || backing === null) return [];
  return [{ kind: 'volume', ...host, name: source, ...backing, ...(subpath ? { subpath: cleanPath(subpath) } : {}) }];
}

function getObservedBacking(index: Pick<ObservedIndex, 'volumes'>, name: string): ReturnType<typeof readBacking> {
  const volume = index.volumes.get(name);
  return volume?.isInMemory ? null : (volume?.backing ?? {});
}

/** Returns nothing for a mount that is no storage. */
export const locateMount = (host: Host, mount: Source, index?: Pick<ObservedIndex, 'volumes'>): readonly Location[] =>
  locate(host, mount, index ? getObservedBacking(index, mount.source) : {});

/** The name in the Compose file, also for a Swarm task. A container of no project goes by its own name. */
function getServiceName({ service, labels, name }: ObservedContainer): string {
  const [swarmService, namespace] = [labels['com.docker.swarm.service.name'], labels[NAMESPACE_LABEL]];
  if (swarmService === undefined) return service || name;
  return namespace && swarmService.startsWith(`${namespace}_`)
    ? swarmService.slice(namespace.length + 1)
    : swarmService;
}

/** The containers may be stopped, and anyone may have made them. Subpaths are known only for inspected ones. */
export function listContainerUses(
  containers: readonly ObservedContainer[],
  index: Pick<ObservedIndex, 'volumes'>,
  host: Host,
): readonly Use[] {
  return containers.flatMap((container) => {
    const removesVolumes = container.detail?.autoRemove === true || 'com.docker.swarm.task.id' in container.labels;
    return container.mounts.flatMap(({ kind, name, source, destination, isReadOnly }) => {
      const subpath = container.detail?.subpaths?.[destination];
      const mount = { type: kind, source: kind === 'volume' ? name : source, subpath };
      return locateMount(host, mount, index).map((location) => ({
        service: getServiceName(container),
        target: cleanPath(destination),
        location,
        isWritable: isReadOnly !== true,
        container: container.id,
        ...(removesVolumes && isAnonymous(location) ? { isEphemeral: true as const } : {}),
      }));
    });
  });
}

function locateSwarmMount(host: Host, { Type, Source = '', VolumeOptions }: Mount): Location[] {
  const { Subpath, DriverConfig } = (VolumeOptions ?? {}) as {
    Subpath?: string;
    DriverConfig?: { Name?: string; Options?: Options };
  };
  const backing = readBacking(DriverConfig?.Name, DriverConfig?.Options);
  return locate(host, { type: Type, source: Source, subpath: Subpath }, backing);
}

/**
 * Lists what the tasks of a Swarm stack mount, and where. A service without a running task counts with its last one. A
 * manager does not know the volumes that an image declares: only the task's container shows them.
 */
export function listTaskUses(swarm: ObservedSwarm, project: string, node: string): readonly Use[] {
  return listStackServices(swarm, project).flatMap((service) => {
    const started = listTasks(swarm, service).filter(({ Status }) => Status.ContainerStatus?.ContainerID);
    const tasks = started.some(isLive) ? started.filter(isLive) : started.slice(0, 1);
    const placed = tasks.map(({ Spec, NodeID, Status }) => {
      const swarmNode = swarm.nodes.find(({ ID }) => ID === NodeID);
      const host = swarmNode ? { node, swarmNode: getHostname(swarmNode) } : { node };
      return { Spec, host, container: Status.ContainerStatus?.ContainerID };
    });
    const unplaced = { Spec: service.Spec.TaskTemplate, host: { node }, container: undefined };
    return (placed.length > 0 ? placed : [unplaced]).flatMap(({ Spec, host, container }) =>
      (Spec.ContainerSpec.Mounts ?? []).flatMap((mount) =>
        locateSwarmMount(host, mount)
          .filter((location) => container !== undefined || !isAnonymous(location))
          .map((location) => ({
            service: getServiceKey(service, project),
            target: cleanPath(mount.Target),
            location,
            isWritable: mount.ReadOnly !== true,
            ...(container === undefined ? {} : { container }),
            ...(isAnonymous(location) ? { isEphemeral: true as const } : {}),
          })),
      ),
    );
  });
}

export interface ModelContext {
  readonly node: string;
  /** The node's engine. It knows the options of external volumes, and the containers in `volumes_from`. */
  readonly index?: ObservedIndex;
  /** The mounts of the containers that Compose keeps or recreates in place. Only those pass on an anonymous volume. */
  readonly inherited?: readonly Use[];
  /** The targets of `VOLUME` in the service's new image. By default, those of its inherited anonymous volumes. */
  readonly listImageVolumes?: (service: string) => readonly string[] | undefined;
  /** For a Swarm stack, the host names of the nodes on which the service may run. */
  readonly listSwarmNodes?: (service: string) => readonly string[];
}

export function listModelUses(project: ComposeProject, context: ModelContext): readonly Use[] {
  const listUses = (service: string, path: readonly string[]): readonly Use[] => {
    const definition = project.services[service];
    if (!definition || path.includes(service)) return [];
    const mounts = listMounts(project, service);
    const own = mounts.flatMap((mount) => listDeclaredUses(mount, context));
    const taken = new Set([
      ...mounts.map(({ target }) => cleanPath(target)),
      ...[definition.tmpfs ?? []].flat().map((entry) => cleanPath(entry.split(':')[0] ?? '')),
    ]);
    // The service's own mounts win over shared ones, and a later provider over an earlier one.
    const shared = listVolumesFrom(definition)
      .toReversed()
      .flatMap(({ kind, name, readOnly }) => {
        const provided =
          kind === 'container' ? listProviderUses(name, service, context) : listUses(name, [...path, service]);
        const visible = provided.filter(({ target }) => !taken.has(target));
        for (const { target } of visible) taken.add(target);
        return visible.map(({ target, location, isWritable }) => ({
          service,
          target,
          location,
          isWritable: isWritable && !readOnly,
        }));
      });
    const imageVolumes = context.listImageVolumes?.(service)?.map(cleanPath);
    const fromImage = listInherited(service, context).filter(
      ({ target, location }) => !taken.has(target) && (imageVolumes?.includes(target) ?? isAnonymous(location)),
    );
    return [...own, ...shared, ...fromImage];
  };
  return Object.keys(project.services).flatMap((service) => listUses(service, []));
}

const listInherited = (service: string, { inherited = [] }: ModelContext): readonly Use[] =>
  inherited.filter((use) => use.service === service);

/**
 * Lists the mounts that `volumes_from` takes from an external container. If that container is gone, the service's
 * current mounts are used, because they outlive it.
 */
function listProviderUses(name: string, service: string, context: ModelContext): readonly Use[] {
  const { index, node } = context;
  const provider = index?.observed.containers.find((container) => container.name === name || container.id === name);
  return index && provider ? listContainerUses([provider], index, { node }) : listInherited(service, context);
}

function listDeclaredUses(mount: ServiceMount, context: ModelContext): Use[] {
  const { service, type, source, named } = mount;
  const { node, index } = context;
  const target = cleanPath(mount.target);
  // Compose gives a mount without a source whatever the old container had at its target.
  const inherited = listInherited(service, context).filter((use) => use.target === target);
  if (type === 'volume' && source === '' && inherited.length > 0) return inherited;
  const name = named?.name ?? source;
  // Docker ignores the declared options of a volume that exists.
  const exists = index !== undefined && !context.listSwarmNodes && index.volumes.has(name);
  const backing = exists ? getObservedBacking(index, name) : readBacking(named?.driver, named?.driver_opts);
  const swarmNodes = context.listSwarmNodes?.(service) ?? [];
  const hosts = swarmNodes.length > 0 ? swarmNodes.map((swarmNode) => ({ node, swarmNode })) : [{ node }];
  return hosts
    .flatMap((host) => locate(host, { type, source: name, subpath: mount.volume?.subpath }, backing))
    .map((location) => ({ service, target, location, isWritable: mount.read_only !== true }));
}
