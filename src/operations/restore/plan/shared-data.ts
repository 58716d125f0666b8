// Detects data that a restored stack would share with running containers. Two database servers would corrupt it.

import { listProjectContainers } from '../../../core/diff/containers.ts';
import { isWithin } from '../../../core/paths.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import type { PrivateData } from '../../../core/render/private-data.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { formatLocation, overlaps } from '../../../core/storage/location.ts';
import { listContainerUses, listModelUses, listTaskUses, type Use } from '../../../core/storage/uses.ts';
import { getServiceKey, listLiveTasks, listStackServices } from '../../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../../context.ts';
import { isActiveContainer } from '../../lifecycle/running-containers.ts';
import type { Resolved } from '../../resolve/resolved.ts';
import { isSwarmStack } from '../../runtime/swarm/data/cluster-volumes.ts';
import { getStacksDir } from '../../stack-paths.ts';

export const describeSharedData = (shared: string, user: string, live: string): string =>
  `${shared} is not archived, so a second instance would write to it while ${user} uses it: to reuse that data, run \`windlass stack stop ${live}\` first`;

/**
 * A second instance mounts the original of each external volume and host path that is not `archived`. Returns a reason to
 * wait if `second` would write to one that the running stack `live` mounts. `allDevices` lists the volumes of `live`
 * whose device `second` mounts under another name.
 */
export async function findSharedDataConflict(
  ctx: OperationContext,
  live: string,
  second: Resolved,
  signal: AbortSignal,
  allDevices: readonly string[],
  archived: Pick<PrivateData, 'volumes' | 'paths'>,
  /** Set if only these services of `second` start, with their dependencies. */
  services?: readonly string[],
): Promise<string | null> {
  const node = ctx.node.name;
  const stacksDir = getStacksDir(ctx.deps.settings.stateDir);
  const external = second.desired.volumes.filter(({ key, external }) => external && !archived.volumes?.includes(key));
  const isOriginal = ({ location }: Use): boolean =>
    location.kind === 'volume'
      ? external.some(({ name }) => name === location.name)
      : ![stacksDir, ...(archived.paths ?? [])].some((folder) => isWithin(location.path, folder));
  const model = await second.project(signal);
  const started = services && withDependencies(model, services);
  const uses = listModelUses(model, { node }).filter(({ service }) => started?.includes(service) ?? true);
  const devices = started ? allDevices.filter((name) => uses.some((use) => getVolumeName(use) === name)) : allDevices;
  const written = uses.filter((use) => use.isWritable && isOriginal(use));
  if (written.length + devices.length === 0) return null;
  const isShared = ({ location }: Use): boolean =>
    (location.kind === 'volume' && [...devices, ...written.map(getVolumeName)].includes(location.name)) ||
    written.some((use) => overlaps(use.location, location));
  const shared = (await listRunningUses(ctx, live, signal)).filter(isShared);
  const places = [...new Set(shared.map(({ location }) => formatLocation(location)))].sort();
  return shared[0] ? describeSharedData(places.join(' and '), shared[0].service, live) : null;
}

const getVolumeName = ({ location }: Use): string | null => (location.kind === 'volume' ? location.name : null);

/** Lists the mounts of the stack's running services. In the result, `service` names a container or a Swarm service. */
async function listRunningUses(ctx: OperationContext, stack: string, signal: AbortSignal): Promise<readonly Use[]> {
  const [project, node] = [getProjectName(stack), ctx.node.name];
  if (isSwarmStack(ctx, stack)) {
    const swarm = await ctx.deps.swarm.observe(signal);
    const running = listStackServices(swarm, project)
      .filter((service) => listLiveTasks(swarm, service).length > 0)
      .map((service) => getServiceKey(service, project));
    return listTaskUses(swarm, project, node).flatMap((use) =>
      running.includes(use.service) ? { ...use, service: `${project}_${use.service}` } : [],
    );
  }
  const index = await ctx.observer.observe([project]);
  return listProjectContainers(index, project)
    .filter(isActiveContainer)
    .flatMap((user) => listContainerUses([user], index, { node }).map((use) => ({ ...use, service: user.name })));
}
