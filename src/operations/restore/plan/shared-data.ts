// Detects data that a restored stack would share with running containers. Two database servers would corrupt it.

import { SYSTEM_PATHS } from '../../../core/archive/coverage.ts';
import { isWithin } from '../../../core/paths.ts';
import { listDeclaredMounts } from '../../../core/render/mounts/mount-targets.ts';
import type { PrivateData } from '../../../core/render/private-data.ts';
import type { ContainerState } from '../../../core/state/observed.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { listLiveTasks, listStackServices } from '../../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../../context.ts';
import type { Resolved } from '../../resolve/resolved.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { isSwarmStack } from '../../runtime/swarm/data/cluster-volumes.ts';
import { getStacksDir } from '../../stack-paths.ts';

const isActive = (state: ContainerState): boolean => state !== 'exited' && state !== 'created';

const describeConflict = (shared: string, user: string, live: string): string =>
  `${shared} is not archived, so a second instance would write to it while ${user} uses it: to reuse that data, run \`windlass stack stop ${live}\` first`;

/**
 * A second instance mounts the original of each external volume and host path that is not `archived`. Returns a reason to
 * wait if `second` would write to one that the running stack `live` mounts. `devices` lists the volumes of `live` whose
 * device `second` mounts under another name.
 */
export async function findSharedDataConflict(
  ctx: OperationContext,
  live: string,
  second: Resolved,
  signal: AbortSignal,
  devices: readonly string[] = [],
  archived: Pick<PrivateData, 'volumes' | 'paths'> = {},
): Promise<string | null> {
  const home = `${getStacksDir(ctx.deps.settings.stateDir)}/`;
  const writable = listDeclaredMounts(await second.modelText(signal)).flatMap(({ type, source, isReadOnly }) => {
    if (isReadOnly || archived.volumes?.includes(source) || archived.paths?.some((path) => isWithin(source, path)))
      return [];
    if (type === 'bind') return source.startsWith(home) || SYSTEM_PATHS.test(source) ? [] : [source];
    return second.desired.volumes.filter(({ key, external }) => external && key === source).map(({ name }) => name);
  });
  writable.push(...devices);
  if (writable.length === 0) return null;
  if (isSwarmStack(ctx, live)) {
    const swarm = await ctx.deps.swarm.observe(signal);
    for (const service of listStackServices(swarm, getProjectName(live))) {
      const { Name, TaskTemplate } = service.Spec;
      const shared = writable.find((source) =>
        TaskTemplate.ContainerSpec.Mounts?.some(({ Source }) => Source === source),
      );
      if (shared !== undefined && listLiveTasks(swarm, service).length > 0) return describeConflict(shared, Name, live);
    }
  }
  for (const { name, state, mounts } of await observeProjectContainers(ctx, getProjectName(live))) {
    const shared = writable.find((source) => mounts.some((mount) => (mount.name || mount.source) === source));
    if (shared !== undefined && isActive(state)) return describeConflict(shared, name, live);
  }
  return null;
}
