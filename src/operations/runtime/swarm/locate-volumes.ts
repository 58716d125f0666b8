// Locates the named volumes and host folders of a Swarm stack. It only inspects them: mounting one would create it.
import { Fault } from '../../../core/fault.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { formatStackId } from '../../../core/state/stack-id.ts';
import { isVolume } from '../../../core/storage/record.ts';
import { NAMESPACE_LABEL, type ObservedSwarm } from '../../../core/swarm/objects.ts';
import {
  describeData,
  isHostPath,
  listBindMounts,
  listVolumeMounts,
  mountsVolume,
  placeVolume,
  type VolumePlacement,
  type VolumeUse,
} from '../../../core/swarm/volume-placement.ts';
import type { OperationContext } from '../../context.ts';
import { type ClusterEngines, createMissingNodeFault, listClusterEngines } from './cluster-nodes.ts';

export interface VolumeLocation extends VolumePlacement {
  /** The context of the configured node that holds the volume, or the reason why there is none. */
  readonly holder: OperationContext | Fault;
}

export interface LocatedVolumes {
  readonly swarm: ObservedSwarm;
  readonly engines: ClusterEngines;
  /** By the volume's name or the mounted path. A volume that no service mounts has no entry. */
  readonly volumes: ReadonlyMap<string, VolumeLocation | Fault>;
}

/**
 * Finds the node of each volume and host folder that the stack mounts. `ctx` is the context of the stack's node. The
 * deployed services decide, and the declared ones only for data that no deployed service mounts.
 */
export async function locateVolumes(
  ctx: OperationContext,
  desired: Pick<Desired, 'project' | 'swarm'>,
  signal: AbortSignal,
): Promise<LocatedVolumes> {
  const swarm = await ctx.deps.swarm.observe(signal);
  const deployed = swarm.services.filter(({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL] === desired.project);
  const declared = (desired.swarm?.services ?? []).map(({ spec }) => ({ Spec: spec }));
  const listMounted = (services: VolumeUse['users']): readonly string[] =>
    services.flatMap(({ Spec }) =>
      [...listVolumeMounts(Spec.TaskTemplate), ...listBindMounts(Spec.TaskTemplate)].map(({ Source }) => Source),
    );
  const names = new Set([...listMounted(deployed), ...listMounted(declared)]);
  const engines = await listClusterEngines(ctx, swarm, signal);
  const volumes = new Map<string, VolumeLocation | Fault>();
  const watched = ctx.deps.state.stack.watchedData.get(formatStackId(desired.project, ctx.node.name));
  const vanished = watched?.vanished.map(({ use }) => use.location) ?? [];
  for (const name of names) {
    const selectUsers = (services: VolumeUse['users']) =>
      services.filter(({ Spec }) => mountsVolume(Spec.TaskTemplate, name));
    const users = selectUsers(listMounted(deployed).includes(name) ? deployed : declared);
    const vanishedFrom = vanished.find(
      (location) => (isVolume(location) ? location.name : location.path) === name,
    )?.swarmNode;
    let placed = placeVolume(swarm, { name, users, vanishedFrom, copies: new Map() });
    if (!isHostPath(name) && (placed instanceof Fault || !placed.isPinned))
      placed = placeVolume(swarm, { name, users, vanishedFrom, ...(await inspectCopies(engines, name, signal)) });
    if (placed instanceof Fault) volumes.set(name, placed);
    else {
      const { ID } = placed.swarmNode;
      const holder =
        engines.contexts.get(ID) ?? createMissingNodeFault(swarm, engines, ID, `holds ${describeData(name)}`);
      volumes.set(name, { ...placed, holder });
    }
  }
  return { swarm, engines, volumes };
}

/** Tells for each node whether the volume or folder is missing, empty or filled there. Unreadable counts as filled. */
export async function inspectCopies(
  { contexts }: ClusterEngines,
  name: string,
  signal: AbortSignal,
): Promise<Pick<VolumeUse, 'copies' | 'driverOpts'>> {
  const copies = new Map<string, 'missing' | 'empty' | 'filled'>();
  const driverOpts = new Map<string, Readonly<Record<string, string>>>();
  for (const [id, { deps }] of contexts) {
    if (!deps.payloads) continue;
    if (isHostPath(name)) {
      const host = (await deps.hostFiles.getSides())?.node ?? deps.hostFiles;
      const info = await host.inspect(name).catch(() => ({ isEmpty: false }));
      copies.set(id, info === null ? 'missing' : info.isEmpty ? 'empty' : 'filled');
      continue;
    }
    const facts = await deps.payloads.inspectVolume(name, signal);
    if (facts === null) copies.set(id, 'missing');
    else {
      driverOpts.set(id, facts.driverOpts);
      const contents = await deps.payloads.findContents({ kind: 'volume', name }, signal).catch(() => 'unknown');
      copies.set(id, contents === 'empty' ? 'empty' : 'filled');
    }
  }
  signal.throwIfAborted();
  return { copies, driverOpts };
}
