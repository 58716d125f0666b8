// Decides which node of a Swarm holds the data of a volume. Every node has its own volume of a name, and Swarm creates an
// empty one wherever a task starts, so the name alone says nothing.

import { SYSTEM_PATHS } from '../archive/coverage.ts';
import { findHostPathOf } from '../archive/sealed-path.ts';
import { Fault } from '../fault.ts';
import { isWithin } from '../paths.ts';
import { cleanPath, isHostResource, isNetworkFileSystem } from '../storage/location.ts';
import { findPinnedNode, getHostname, listConstraints, listEligibleNodes } from './constraints.ts';
import type { Mount, ObservedSwarm, ServiceSpec, SwarmNode, SwarmTask, TaskSpec } from './objects.ts';
import { hasEnded } from './stack-objects.ts';
import { getDataNodeId, toStartedSpec } from './stopped.ts';

export const isSchedulable = ({ Spec, Status }: SwarmNode): boolean =>
  Status.State === 'ready' && Spec.Availability === 'active';

export const listVolumeMounts = ({ ContainerSpec }: TaskSpec): readonly (Mount & { readonly Source: string })[] =>
  (ContainerSpec?.Mounts ?? []).flatMap((mount) =>
    mount.Type === 'volume' && mount.Source ? [{ ...mount, Source: mount.Source }] : [],
  );

/** Sockets, devices and the like are left out, because every node has its own. */
export const listBindMounts = ({ ContainerSpec }: TaskSpec): readonly (Mount & { readonly Source: string })[] =>
  (ContainerSpec?.Mounts ?? []).flatMap((mount) =>
    mount.Type === 'bind' && mount.Source && !(SYSTEM_PATHS.test(mount.Source) && isHostResource(mount.Source))
      ? [{ ...mount, Source: cleanPath(mount.Source) }]
      : [],
  );

/** A host folder belongs to one node as a volume does, so its absolute path can stand for a volume's name. */
export const isHostPath = (name: string): boolean => name.startsWith('/');

/** Returns a key that is the same for a host folder and for the copies that a restore makes of it. */
export const toFolderKey = (path: string): string => findHostPathOf(path) ?? path;

export const describeData = (name: string): string => (isHostPath(name) ? name : `volume ${name}`);

export const mountsVolume = (spec: TaskSpec, name: string): boolean =>
  isHostPath(name)
    ? listBindMounts(spec).some(({ Source }) => isWithin(Source, name))
    : listVolumeMounts(spec).some(({ Source }) => Source === name);

interface DriverConfig {
  readonly Name?: string;
  readonly Options?: Readonly<Record<string, string>>;
}

export const getDriverConfig = ({ VolumeOptions }: Mount): DriverConfig =>
  (VolumeOptions as { readonly DriverConfig?: DriverConfig } | undefined)?.DriverConfig ?? {};

/** Swarm applies the driver options of a mount only if the node has no volume of that name yet. */
function isDeclaredShare(mount: Mount, driverOpts: Readonly<Record<string, string>>): boolean {
  const describe = ({ device, o = '' }: Readonly<Record<string, string>> = {}): string =>
    `${device} ${/(?:^|,)addr=([^,]*)/.exec(o)?.[1]}`;
  return describe(getDriverConfig(mount).Options) === describe(driverOpts);
}

/** A `shared` volume has the same data on every node. A `plugin` may or may not. */
export function classifyVolume(mount: Mount): 'local' | 'shared' | 'tmpfs' | 'plugin' {
  const { Name, Options } = getDriverConfig(mount);
  if ((Name || 'local') !== 'local') return 'plugin';
  const type = Options?.['type'] ?? '';
  return type === 'tmpfs' ? 'tmpfs' : isNetworkFileSystem(type) ? 'shared' : 'local';
}

/** Leaves out the constraint with which a global service is stopped. */
export const listDeclaredConstraints = (spec: ServiceSpec): readonly string[] =>
  listConstraints(toStartedSpec(spec) ?? spec);

export interface VolumeUse {
  /** The host name of the node from which the data has vanished. It counts if nothing else tells the node. */
  readonly vanishedFrom?: string | undefined;
  readonly name: string;
  /** The services that mount the volume. One that is not deployed yet has no ID. */
  readonly users: readonly { readonly ID?: string; readonly Spec: ServiceSpec }[];
  /** What each node has under this name, by node ID. A node that could not be asked has no entry. */
  readonly copies: ReadonlyMap<string, 'missing' | 'empty' | 'filled'>;
  /** The driver options of each node's volume of this name, by node ID. */
  readonly driverOpts?: ReadonlyMap<string, Readonly<Record<string, string>>>;
}

export interface VolumePlacement {
  readonly swarmNode: SwarmNode;
  /** Constraints keep every user of the volume on this node. */
  readonly isPinned: boolean;
  /** The node is only one of those through which the data can be reached. */
  readonly isShared: boolean;
}

export const formatNodes = (nodes: readonly SwarmNode[]): string => nodes.map(getHostname).sort().join(', ');

const ambiguous = (volume: string, cause: string, why: string): Fault =>
  new Fault('VOLUME_AMBIGUOUS', `cannot tell which node holds ${describeData(volume)}: ${why}`, {
    data: { volume, cause },
  });

/**
 * Finds the node that holds a volume's data. If that is uncertain, it returns a VOLUME_AMBIGUOUS error and no guess.
 */
export function placeVolume(swarm: ObservedSwarm, use: VolumeUse): VolumePlacement | Fault {
  const { name, users, copies, driverOpts } = use;
  const findNodes = (tasks: readonly SwarmTask[]): readonly SwarmNode[] =>
    swarm.nodes.filter(({ ID }) => tasks.some(({ NodeID }) => NodeID === ID));
  const tasks = swarm.tasks.filter(
    ({ ServiceID, Spec }) => users.some(({ ID }) => ID === ServiceID) && mountsVolume(Spec, name),
  );
  const running = findNodes(tasks.filter((task) => task.DesiredState === 'running' && !hasEnded(task)));
  const pins = users.map(({ Spec }) => findPinnedNode(swarm.nodes, listDeclaredConstraints(Spec)));
  const stopped = swarm.nodes.filter(({ ID }) =>
    users.some(({ Spec }, index) => pins[index] === null && getDataNodeId(Spec) === ID),
  );
  const known = [...new Set([...running, ...stopped, ...pins.filter((node) => node !== null)])];
  const isPinned = known.length === 1 && !pins.includes(null);
  const mounts = users.flatMap(({ Spec }) => listVolumeMounts(Spec.TaskTemplate)).filter((m) => m.Source === name);
  if (!isPinned && !isHostPath(name) && mounts.every((mount) => classifyVolume(mount) === 'shared')) {
    const hasVolume = ({ ID }: SwarmNode): boolean => (copies.get(ID) ?? 'missing') !== 'missing';
    const hasShare = (node: SwarmNode): boolean =>
      hasVolume(node) && mounts.every((mount) => isDeclaredShare(mount, driverOpts?.get(node.ID) ?? {}));
    const outdated = known.filter((node) => hasVolume(node) && !hasShare(node));
    if (outdated.length > 0) {
      const why = `on ${formatNodes(outdated)} it was created with other options, and is not the declared share`;
      return ambiguous(name, 'left-behind', why);
    }
    const swarmNode = [...known, ...swarm.nodes].find(hasShare) ?? known[0];
    if (swarmNode) return { swarmNode, isPinned, isShared: true };
  }
  const unpinned = users.filter((_, index) => pins[index] === null).map(({ Spec }) => Spec);
  const global = unpinned.find(({ Mode }) => Mode?.Global ?? Mode?.GlobalJob);
  if (global) return ambiguous(name, 'global', `service ${global.Name} is global, so each node has its own`);
  const swarmNode =
    known[0] ?? swarm.nodes.find((node) => getHostname(node) === use.vanishedFrom && node.Status.State === 'ready');
  if (known.length > 1) return ambiguous(name, 'several-nodes', `tasks use it on ${formatNodes(known)}`);
  if (!swarmNode) {
    const service = unpinned[0];
    const isUnsatisfied = service && listEligibleNodes(swarm.nodes, listDeclaredConstraints(service)).length === 0;
    const why = isUnsatisfied ? 'no node meets its constraints' : 'no constraint pins it to one node';
    return ambiguous(name, 'not-running', `service ${service?.Name} has no running task, and ${why}`);
  }
  // A folder is often a share that every node mounts, so what other nodes have at its path proves nothing.
  if (isPinned || isHostPath(name)) return { swarmNode, isPinned, isShared: false };
  // Swarm keeps only the last few tasks, so the nodes' own volumes are evidence too.
  const earlier = findNodes(tasks.filter(({ Status }) => Status.State !== 'rejected'));
  const others = swarm.nodes.filter(
    (node) => node !== swarmNode && (copies.has(node.ID) ? copies.get(node.ID) === 'filled' : earlier.includes(node)),
  );
  if (others.length === 0) return { swarmNode, isPinned, isShared: false };
  return ambiguous(
    name,
    'left-behind',
    `service ${unpinned[0]?.Name} runs on ${getHostname(swarmNode)} now, but may have left its data on ${formatNodes(others)}`,
  );
}
