// Gives the backup of a Swarm stack access to its volumes and host folders, on whichever nodes they are.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { isNetworkFileSystem } from '../../../core/storage/location.ts';
import { getHostname, listConstraints } from '../../../core/swarm/constraints.ts';
import type { ObservedSwarm } from '../../../core/swarm/objects.ts';
import {
  classifyVolume,
  describeData,
  formatNodes,
  isHostPath,
  listVolumeMounts,
  mountsVolume,
  toFolderKey,
} from '../../../core/swarm/volume-placement.ts';
import type { HostFiles } from '../../../ports/host-files.ts';
import type { PayloadSource, Payloads } from '../../../ports/payloads.ts';
import type { OperationContext } from '../../context.ts';
import {
  inspectCopies,
  type LocatedVolumes,
  locateVolumes,
  type VolumeLocation,
} from '../../runtime/swarm/locate-volumes.ts';
import { getRouteName, routePayloads } from './routed-payloads.ts';

export interface SwarmBackup {
  /**
   * A context whose `payloads` port acts on the node that holds each volume. If a volume cannot be reached, the reason
   * is thrown when that volume is first used.
   */
  readonly ctx: OperationContext;
  /**
   * An engine of the cluster that answers. The engine of the stack's own node may be down while another manager is
   * used.
   */
  readonly engine: OperationContext['deps']['engine'];
  /** The cluster as it was when the backup began. */
  readonly cluster: ObservedSwarm;
  /**
   * Throws if a source is missing on its node, or is empty there while another node has data for it. Call it before
   * anything is stopped. A safety archive may hold such an empty volume, because its restore is about to fill it.
   */
  checkSources(sources: readonly PayloadSource[], isSafety: boolean, note: (line: string) => void): Promise<void>;
  /** Call it after the read. Throws if Swarm has moved a task meanwhile. */
  assertUnmoved(sources: readonly PayloadSource[]): Promise<void>;
  /** Returns the host name of the node on which a captured volume is read. */
  findHostname(volume: string): string;
  /** Returns the name that windlass.yaml gives to the node on which a source is read. */
  findHolder(source: PayloadSource): string;
  describe(commit: string, sources: readonly PayloadSource[]): NonNullable<Manifest['swarm']>;
}

function requireLocation({ volumes }: LocatedVolumes, name: string): VolumeLocation & { holder: OperationContext } {
  const location = volumes.get(name) ?? new Fault('PAYLOAD_MISSING', `no service mounts ${describeData(name)}`);
  if (location instanceof Fault) throw location;
  if (location.holder instanceof Fault) throw location.holder;
  return { ...location, holder: location.holder };
}

export async function openSwarmBackup(
  ctx: OperationContext,
  desired: Desired,
  signal: AbortSignal,
): Promise<SwarmBackup> {
  const located = await locateVolumes(ctx, desired, signal);
  const services = desired.swarm?.services ?? [];
  const routed = routePayloads((name) => requireLocation(located, name).holder, [...located.engines.contexts.values()]);
  const mounts = services.flatMap(({ spec }) => listVolumeMounts(spec.TaskTemplate));
  const inspectVolume: Payloads['inspectVolume'] = async (name, signal) =>
    // A tmpfs volume holds no data, so its node does not matter.
    mounts.some((mount) => mount.Source === name && classifyVolume(mount) === 'tmpfs')
      ? { name, driver: 'local', driverOpts: { type: 'tmpfs' }, labels: {}, mountpoint: '', createdAt: '' }
      : routed.inspectVolume(name, signal);
  const answering = [...located.engines.contexts.values()];
  const { engine } = (answering.find(({ node }) => node.name === ctx.node.name) ?? answering[0] ?? ctx).deps;
  const forMount = (source: string): HostFiles | Fault => {
    const location = located.volumes.get(source) ?? new Fault('PAYLOAD_MISSING', `no service mounts ${source}`);
    const holder = location instanceof Fault ? location : location.holder;
    return holder instanceof Fault ? holder : holder.deps.hostFiles;
  };
  const hostFiles = new Proxy(ctx.deps.hostFiles, {
    get(target, name) {
      const value = name === 'forMount' ? forMount : Reflect.get(target, name);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
  return {
    engine,
    cluster: located.swarm,
    ctx: ctx.withPorts({ payloads: { ...routed, inspectVolume }, hostFiles }),
    async checkSources(sources, isSafety, note) {
      for (const name of sources.map(getRouteName)) {
        const { swarmNode, isShared, holder } = requireLocation(located, name);
        const hostname = getHostname(swarmNode);
        const { copies } = await inspectCopies(located.engines, name, signal);
        if (copies.get(swarmNode.ID) === 'missing')
          throw new Fault('PAYLOAD_MISSING', `${describeData(name)} does not exist on Swarm node ${hostname}`);
        note(`${describeData(name)} is on Swarm node ${hostname}`);
        const others = located.swarm.nodes.filter((node) => node !== swarmNode && copies.get(node.ID) === 'filled');
        if (isShared || others.length === 0) continue;
        const disk = isHostPath(name) ? await holder.deps.payloads?.findDisk({ folder: name }, signal) : null;
        if (isNetworkFileSystem(disk?.fileSystem?.replace(/^fuse\./, '') ?? '')) continue;
        const found = `${describeData(name)} also holds data on ${formatNodes(others)}`;
        if (isSafety || copies.get(swarmNode.ID) !== 'empty') note(`warning: ${found}, which is not backed up`);
        else
          throw new Fault('VOLUME_AMBIGUOUS', `${found}, and is empty on ${hostname}, where its service runs`, {
            data: { volume: name, cause: 'left-behind' },
          });
      }
    },
    async assertUnmoved(sources) {
      const movable = sources.map(getRouteName).filter((name) => {
        const { isPinned, isShared } = requireLocation(located, name);
        return !isPinned && !isShared;
      });
      if (movable.length === 0) return;
      const { tasks } = await ctx.deps.swarm.observe(signal);
      const known = new Set(located.swarm.tasks.map(({ ID }) => ID));
      for (const name of movable) {
        const { ID } = requireLocation(located, name).swarmNode;
        const users = new Set(
          located.swarm.tasks.flatMap((task) => (mountsVolume(task.Spec, name) ? task.ServiceID : [])),
        );
        if (tasks.some((task) => users.has(task.ServiceID) && !known.has(task.ID) && (task.NodeID || ID) !== ID))
          throw new Fault(
            'VOLUME_AMBIGUOUS',
            `a task that uses ${describeData(name)} moved to another node during the backup`,
            {
              data: { volume: name, cause: 'left-behind' },
            },
          );
      }
    },
    findHostname: (name) => getHostname(requireLocation(located, name).swarmNode),
    findHolder: (source) => requireLocation(located, getRouteName(source)).holder.node.name,
    describe(commit, sources) {
      const paths = sources.map(getRouteName).filter(isHostPath);
      const data = [...desired.volumes, ...paths.map((name) => ({ key: toFolderKey(name), name }))];
      const overridden = ctx.deps.source.variant(commit)?.constraints ?? {};
      const nodes = data.flatMap(({ key, name }) => {
        const location = located.volumes.get(name);
        return location && !(location instanceof Fault) ? [[key, getHostname(location.swarmNode)] as const] : [];
      });
      return {
        nodes: Object.fromEntries(nodes),
        services: services.map(({ key, spec }) => ({
          name: key,
          volumes: data.filter(({ name }) => mountsVolume(spec.TaskTemplate, name)).map(({ key }) => key),
          constraints: Object.hasOwn(overridden, key) ? null : [...listConstraints(spec)],
        })),
      };
    },
  };
}
