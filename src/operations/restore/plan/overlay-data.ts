// Puts the data that an archived stack kept in the overlay back there, even if the controller has no "pins" for it,
// which are its records of the mounted paths that live in the overlay. Other stacks may share that data, and the stack
// looks for it there once it follows git.

import { join } from 'node:path';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { isWithin } from '../../../core/paths.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { stripGenerationPrefix } from '../../../state/data-generations.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import { FOLDER_KEY } from '../../archive/pinned-layout.ts';
import type { Dependencies } from '../../dependencies.ts';
import { findLocalData, listWrittenFiles } from '../../overlay/local-data.ts';
import { putMountRoots, readMountRoots } from '../../overlay/mount-roots.ts';
import { isAtOrBelow, leavesRepository, toTreeName, trackedBelow } from '../../overlay/paths.ts';
import { readPins } from '../../overlay/pins.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { listMountedPaths } from './archived-paths.ts';

type Planned = Pick<RestorePlan, 'stack' | 'target' | 'made' | 'folders'>;

/** A path relative to the repository root. */
export interface OverlayOrigin {
  readonly path: string;
  /** False for a read-only mount, whose place the manifest does not record. */
  readonly isCertain: boolean;
}

export const toRepositoryPath = (treePath: string): string =>
  treePath.replace(/^\.outside\/((?:__(?:\/|$))+)/, (_, parents: string) => parents.replaceAll('__', '..'));

/**
 * Lists the paths that the archived stack had in the overlay, including the mounts inside such a folder. `model` is
 * that of the restored stack.
 */
export function listOverlayOrigins(
  deps: Dependencies,
  { target, made, folders }: Planned,
  { mounts, spec }: Manifest,
  model: ComposeProject,
): readonly OverlayOrigin[] {
  if (!mounts) return [];
  const mounted = listMountedPaths(deps, target, model).map(({ path }) => stripGenerationPrefix(path));
  const paths = [...new Set([...folders.map(({ path }) => path), ...mounted])]
    .filter((path) => !isWithin(path, archivedHostPath('/').replace(/\/$/, '')))
    .filter((path) => !made.files.some((file) => file.sealed && file.path === path))
    .map(toRepositoryPath);
  // The manifest has absolute paths below the old state directory and overlay, which may both have been elsewhere.
  const isInTree = (path: string): boolean =>
    mounts.some(
      ({ type, source }) =>
        type === 'project-path' && source.replace(/\/\.generation-\d+\//, '/').endsWith(`/tree/${toTreeName(path)}`),
    );
  const isInOverlay = (path: string): boolean =>
    mounts.some(({ type, source }) => type === 'overlay-path' && source.endsWith(`/${path.replace(/^(\.\.\/)+/, '')}`));
  const isUntrackedData = (path: string): boolean =>
    FOLDER_KEY in spec &&
    folders.some((folder) => folder.path === toTreeName(path)) &&
    trackedBelow(made.files, path).length === 0;
  const outermost = paths
    .filter((path) => !isInTree(path) && (isInOverlay(path) || isUntrackedData(path)))
    .map((path) => ({ path, isCertain: isInOverlay(path) }));
  return paths.flatMap((path) => {
    const outer = outermost.filter((origin) => isAtOrBelow(path, origin.path));
    return outer.length === 0 ? [] : { path, isCertain: outer.some(({ isCertain }) => isCertain) };
  });
}

/**
 * Selects the paths that the restore must put into the overlay and record as living there. A sandboxed or renamed copy
 * of a stack gets none, because the overlay's data belongs to the original.
 */
export async function planOverlayPaths(
  deps: Dependencies,
  { stack, target, made }: Planned,
  origins: readonly OverlayOrigin[],
): Promise<readonly string[]> {
  const { hostFiles, store, state, settings } = deps;
  if (origins.length === 0 || hostFiles.overlay === null) return [];
  if (made.enclosed || getProjectName(target) !== getProjectName(stack)) return [];
  if (!hostFiles.isOverlayOnNode && (await hostFiles.getSides())) return [];
  const applied = store.applied(target);
  const pins = readPins(state, target);
  const files = listWrittenFiles(store, target);
  const inUse: string[] = [];
  const paths: string[] = [];
  for (const { path, isCertain } of origins.toSorted((a, b) => a.path.length - b.path.length)) {
    const isMounted = applied?.desired.overlay?.paths.includes(path);
    if (pins.has(path) && (isMounted || (await hostFiles.stat(join(hostFiles.overlay, path))))) continue;
    // The stack has begun to write to the state directory, or the operator has moved its data there.
    const location = join(getTreeDir(settings.stateDir, target), toTreeName(path));
    if ((applied && !isCertain) || (await findLocalData(deps, { location, path, files, isWritable: true })).length > 0)
      inUse.push(path);
    else if (!inUse.some((outer) => isAtOrBelow(path, outer))) paths.push(path);
  }
  return paths.sort();
}

/**
 * Records where the plan's `overlayPaths` and `sharedFolders` live. Call this once the restored data is in place.
 * It is safe to repeat.
 */
export async function pinOverlayPaths(deps: Dependencies, plan: RestorePlan): Promise<void> {
  const { hostFiles, files, state } = deps;
  const { target, made, overlayPaths, sharedFolders } = plan;
  if (sharedFolders) putMountRoots(deps, target, [...listOtherRoots(deps, plan), ...sharedFolders]);
  if (!overlayPaths || hostFiles.overlay === null) return;
  const pins = new Map(readPins(state, target));
  for (const path of overlayPaths) {
    const location = join(hostFiles.overlay, path);
    // The archive may lack a shared folder because another stack's archive has it.
    if ((await hostFiles.stat(location)) === null) {
      if (leavesRepository(path) || made.files.some((file) => file.path === path)) continue;
      await files.ensureFolder(location);
    }
    pins.set(path, { location, inode: '' });
  }
  state.stack.overlayPins.put(target, [...pins]);
}

const listOtherRoots = (deps: Dependencies, { target, sharedFolders = [] }: RestorePlan) =>
  readMountRoots(deps, target).filter(({ path }) => sharedFolders.every((shared) => shared.path !== path));

export function unpinOverlayPaths(deps: Dependencies, plan: RestorePlan): void {
  const { state } = deps;
  const { target, overlayPaths, sharedFolders } = plan;
  if (sharedFolders) putMountRoots(deps, target, listOtherRoots(deps, plan));
  if (!overlayPaths) return;
  const others = [...readPins(state, target)].filter(([path]) => !overlayPaths.includes(path));
  state.stack.overlayPins.put(target, others);
}

export function describeOverlayData(
  { hostFiles, state }: Dependencies,
  { target, overlayPaths = [] }: RestorePlan,
  origins: readonly OverlayOrigin[],
): readonly string[] {
  const pins = readPins(state, target);
  return origins.flatMap(({ path, isCertain }) => {
    if (overlayPaths.includes(path)) return `${path} goes to the overlay ${hostFiles.overlay}, as before`;
    return isCertain && !pins.has(path)
      ? `${path} was in the overlay, and goes to a folder that no other stack shares`
      : [];
  });
}
