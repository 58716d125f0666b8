// Checks that a stack which arrives on another node overwrites nothing there.
import type { DesiredVolume } from '../../core/state/desired.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { describeLocation, getLocationName } from '../../ports/data-mover.ts';
import { isUndoneData } from '../../state/data-generations.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { findLocalData } from '../overlay/local-data.ts';
import { locateLivePath } from './plan/archived-paths.ts';
import { getFolderHost } from './swarm/folder-nodes.ts';

/** Describes a volume on the target's node that the arriving stack would take for its own, or returns null. */
export async function findTakenVolume(
  parent: OperationContext,
  target: string,
  source: { readonly project: string; readonly volumes: readonly Pick<DesiredVolume, 'key' | 'name' | 'external'>[] },
): Promise<string | null> {
  const ctx = parent.forStack(target);
  // Compose derives a default name from the project, and an explicit one stays.
  const names = source.volumes
    .filter(({ external }) => !external)
    .map(({ key, name }) => (name === `${source.project}_${key}` ? `${getProjectName(target)}_${key}` : name));
  const { volumes } = (await ctx.observer.observe('known')).observed;
  const taken = volumes
    .filter(({ name }) => !isUndoneData(ctx.deps.state, target, name))
    .find(({ name, project }) => names.includes(name) || project === getProjectName(target));
  return taken ? `volume ${taken.name} already exists on node ${ctx.node.name}: purge or remove it first` : null;
}

/** Describes an external volume, host path or overlay folder that holds data and that the restore would replace, or returns null. */
export async function findTakenData(
  parent: OperationContext,
  plan: RestorePlan,
  signal: AbortSignal,
): Promise<string | null> {
  const { deps, node } = parent.forStack(plan.target);
  const { payloads } = requireArchiveTools(deps);
  const locations = [];
  for (const { live } of plan.volumes)
    if (live !== undefined && (await payloads.inspectVolume(live, signal)))
      locations.push({ kind: 'volume' as const, name: live });
  for (const folder of plan.folders) {
    const { isOnHost, ...location } = await locateLivePath(deps, plan, folder);
    if (isOnHost) locations.push(location);
    else if (plan.overlayPaths?.includes(folder.path) || plan.sharedFolders?.some(({ path }) => path === folder.path)) {
      const query = { location: location.path, path: folder.path, files: plan.made.files, isWritable: true };
      if ((await findLocalData(deps, query)).length > 0) locations.push(location);
    }
  }
  for (const location of locations) {
    const contents = await getFolderHost(deps, plan, getLocationName(location)).payloads?.findContents(
      location,
      signal,
    );
    if (contents !== 'missing' && contents !== 'empty')
      return `${describeLocation(location)} already holds data on node ${node.name}: move it away first`;
  }
  return null;
}
