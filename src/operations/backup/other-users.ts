// Finds the containers outside a stack that mount its data. A backup does not stop them.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { isWithin } from '../../core/paths.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { compareStorage } from '../../core/storage/compare-storage.ts';
import type { Location } from '../../core/storage/location.ts';
import { listContainerUses, type Use } from '../../core/storage/uses.ts';
import { NAMESPACE_LABEL } from '../../core/swarm/objects.ts';
import type { OperationContext } from '../context.ts';
import { isActiveContainer } from '../lifecycle/running-containers.ts';
import { isHelperContainer } from '../runtime/swarm/data/cluster-volumes.ts';
import { type ObservedHost, observeClusterHosts } from '../runtime/swarm/data/task-storage.ts';
import type { BackupSource, DataLocation } from './capture/data-location.ts';

/**
 * Whether the container runs the controller, which mounts its state directory and the folders that it backs up at their
 * host paths.
 */
export const isController = (stateDir: string, { mounts }: ObservedContainer): boolean =>
  mounts.some(({ source, destination }) => source === destination && isWithin(stateDir, source));

/** `source` is the name of a volume, or an absolute path. */
export function locateMountSource(source: string, host: ObservedHost['host'], index: ObservedIndex): Location {
  if (source.startsWith('/')) return { kind: 'path', ...host, path: source };
  return { kind: 'volume', ...host, name: source, ...index.volumes.get(source)?.backing };
}

/** Lists the mounts of the selected containers, except those of Windlass. Each `service` is a container's name. */
export function listOtherUses(
  { ctx, host, index }: ObservedHost,
  isSelected: (container: ObservedContainer) => boolean,
): readonly Use[] {
  return index.observed.containers
    .filter((container) => isSelected(container) && !isHelperContainer(container))
    .filter((container) => !isController(ctx.deps.settings.stateDir, container))
    .flatMap((container) =>
      listContainerUses([container], index, host).map((use) => ({ ...use, service: container.name })),
    );
}

export interface WriterQuery {
  readonly desired: Desired;
  readonly locations: readonly DataLocation[];
  /** Returns the host name of the Swarm node that a volume is read on. */
  readonly findSwarmNode?: ((volume: string) => string) | undefined;
}

/** Names the running containers that can write to each captured source. A `docker compose run` of the stack is one. */
export async function findOtherWriters(
  ctx: OperationContext,
  { desired, locations, findSwarmNode }: WriterQuery,
  signal: AbortSignal,
): Promise<ReadonlyMap<BackupSource['source'], readonly string[]>> {
  const writers = new Map<BackupSource['source'], readonly string[]>();
  if (locations.every(({ capture }) => !capture)) return writers;
  const hosts = desired.swarm
    ? await observeClusterHosts(ctx, await ctx.deps.swarm.observe(signal), signal)
    : [{ ctx, host: { node: ctx.node.name }, index: await ctx.observer.observe('known') }];
  const isOwn = ({ project, oneOff, labels }: ObservedContainer): boolean =>
    desired.swarm ? labels[NAMESPACE_LABEL] === desired.project : project === desired.project && !oneOff;
  const others = hosts.flatMap((host) => listOtherUses(host, (user) => isActiveContainer(user) && !isOwn(user)));
  for (const { source, capture } of locations) {
    const holder = capture && hosts.find(({ host }) => host.swarmNode === findSwarmNode?.(source));
    if (!holder) continue;
    // Another container may mount a folder by its link, or by the path that the link leads to.
    const carried = [source, ...(capture.source.kind === 'volume' ? [] : [capture.source.path])]
      .map((name) => locateMountSource(name, holder.host, holder.index))
      .map((from) => ({ from, to: from }));
    writers.set(capture.source, [...new Set(compareStorage([], [], carried, others).map(({ use }) => use.service))]);
  }
  return writers;
}
