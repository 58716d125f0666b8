// Maps the archived folders and files to the places that a restore writes them to.

import { dirname, join, relative } from 'node:path';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import { type ComposeProject, listMounts } from '../../../core/compose/project.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { MountPlace } from '../../../core/state/desired.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { DataLocation } from '../../../ports/data-mover.ts';
import { stripGenerationPrefix } from '../../../state/data-generations.ts';
import type { RestorePlan, StagedFolder } from '../../../state/records/restore-plan.ts';
import { escapeTarGlob } from '../../backup/capture/data-location.ts';
import { findHostPathObstacle, resolveRealPath } from '../../backup/capture/host-roots.ts';
import { cleanPath } from '../../backup/capture/live-mounts.ts';
import type { Dependencies } from '../../dependencies.ts';
import { followTrackedLinks, type ResolvedStack } from '../../mounted-files/stack-mounts.ts';
import { listBorrowedFolders, readMountRoots } from '../../overlay/mount-roots.ts';
import { leavesRepository, toOutsidePath } from '../../overlay/paths.ts';
import { readPins } from '../../overlay/pins.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { getFolderHost } from '../swarm/folder-nodes.ts';

/** Older manifests allow a `file` payload without a `file` field, which no version wrote or restored. */
export const isPathPayload = ({ kind, file }: PayloadRecord): boolean =>
  kind === 'bind' || kind === 'host' || (kind === 'file' && file !== undefined);

/** Returns the path that represents the payload within the stack's tree, its folder of files in the state directory. */
export const toTreePath = ({ kind, name }: Pick<PayloadRecord, 'kind' | 'name'>): string =>
  kind === 'host' ? archivedHostPath(name) : stripGenerationPrefix(name);

export function findFolderPayload({ payloads }: Manifest, { kind, payload }: StagedFolder): PayloadRecord {
  const found = payloads.find((candidate) => candidate.kind === (kind ?? 'bind') && candidate.name === payload);
  if (!found) throw new Error(`payload ${payload} is in the plan but not in the archive`);
  return found;
}

/** Lists the bind mounts of a model by the path in the stack's tree that stands for each. */
export function listMountedPaths(
  deps: Dependencies,
  stack: string,
  model: ComposeProject,
): readonly { readonly path: string; readonly isReadOnly: boolean }[] {
  const { settings, state } = deps;
  const { overlay } = deps.hostFiles;
  const borrowed = listBorrowedFolders(deps, stack);
  const tree = getTreeDir(settings.stateDir, stack);
  const pinned = [...readPins(state, stack).keys()];
  const toPath = (source: string): string => {
    if (isWithin(source, tree)) return relative(tree, source);
    const path =
      borrowed.find((other) => join(other.root, other.path) === source)?.path ??
      pinned.find((other) => overlay !== null && cleanPath(join(overlay, other)) === source);
    if (path === undefined) return archivedHostPath(source);
    return leavesRepository(path) ? toOutsidePath(path) : path;
  };
  return listMounts(model)
    .filter(({ type }) => type === 'bind')
    .map(({ source, read_only: isReadOnly = false }) => ({ path: toPath(cleanPath(source)), isReadOnly }));
}

/**
 * Lists the folders that the archived stack wrote in the project folder of another stack. They go back there if the
 * stack is recovered under its own name, on whichever node, so that both share them again. A stack with a new name
 * keeps its data to itself.
 */
export function listSharedFolders(deps: Dependencies, target: string, manifest: Manifest): readonly MountPlace[] {
  if (getProjectName(target) !== getProjectName(manifest.stack) || deps.store.applied(target)) return [];
  const recorded = readMountRoots(deps, target);
  return (manifest.mounts ?? []).flatMap(({ type, source }) => {
    // The old state directory may have been elsewhere.
    const [, project = '', path = ''] = /\/stacks\/([a-z0-9][\w-]*)(?:@[^/]+)?\/tree\/(.+)$/.exec(source) ?? [];
    const holder = formatStackId(project, getNodeName(target));
    const isArchived = manifest.payloads.some(({ kind, name }) => kind === 'bind' && name === path);
    if (type !== 'project-path' || !isArchived || holder === target || recorded.some((place) => place.path === path))
      return [];
    return { root: getTreeDir(deps.settings.stateDir, holder), path };
  });
}

/**
 * Finds the other mounts whose data the folder's payload holds: those inside it, and those that reach it through a
 * committed link. A first boot and a drill must find them in the staged copy too.
 */
export async function withInnerMounts(
  deps: Dependencies,
  { stack }: ResolvedStack,
  model: ComposeProject,
  manifest: Manifest,
  folder: StagedFolder,
): Promise<StagedFolder> {
  // Older archives have a payload for each mounted folder.
  if (manifest.version < 4) return folder;
  const tree = getTreeDir(deps.settings.stateDir, stack.name);
  const { exclude = [] } = findFolderPayload(manifest, folder);
  const paths = listMountedPaths(deps, stack.name, model).map(({ path }) => stripGenerationPrefix(path));
  const mounts = paths.map((path) => ({
    kind: 'bind' as const,
    path: join(tree, path),
    target: path,
    isWritable: true,
  }));
  const [followed = []] = await followTrackedLinks(deps.source, stack, tree, [mounts]);
  const inner = followed.flatMap(({ target: path, ...mount }) => {
    const inside = relative(join(tree, folder.path), mount.kind === 'bind' ? mount.path : '');
    const isHeld = !leavesRepository(inside) && path !== folder.path && !exclude.includes(escapeTarGlob(inside));
    return isHeld ? [[path, inside] as const] : [];
  });
  return inner.length === 0 ? folder : { ...folder, inner: Object.fromEntries(inner) };
}

/** Maps every mount of the restored folders to its staged copy. The innermost folder around a mount has its data. */
export const listStagedMounts = (folders: readonly StagedFolder[]): Record<string, string> =>
  Object.fromEntries(
    folders
      .toSorted((a, b) => a.path.length - b.path.length)
      .flatMap(({ path, to, inner = {} }) => [
        [path, to],
        ...Object.entries(inner).map(([mount, inside]) => [mount, join(to, inside)]),
      ]),
  );

/**
 * Returns the declared place of a staged folder or file: on the host, in the overlay or in the stack's tree. Throws
 * PAYLOAD_NO_WAY for a host path that windlass.yaml does not allow.
 */
export async function locateLivePath(
  parent: Dependencies,
  plan: Pick<RestorePlan, 'target' | 'made' | 'overlayPaths' | 'sharedFolders' | 'volumeNodes'>,
  folder: StagedFolder,
): Promise<Exclude<DataLocation, { kind: 'volume' }> & { readonly isOnHost: boolean }> {
  const { target, made, overlayPaths = [] } = plan;
  const deps = getFolderHost(parent, plan, folder.path);
  const kind = folder.isFile ? 'file' : 'folder';
  const tree = getTreeDir(deps.settings.stateDir, target);
  const isShared = folder.kind === 'host' && !made.private?.paths?.includes(folder.payload);
  const inOverlay = isShared ? null : await findOverlayPath(deps, target, folder.path, overlayPaths);
  const declared = isShared ? folder.payload : inOverlay?.location;
  if (declared === undefined) {
    const borrowed = [...(plan.sharedFolders ?? []), ...listBorrowedFolders(deps, target)];
    const root = borrowed.find(({ path }) => path === folder.path)?.root ?? tree;
    return { kind, path: `${root}/${folder.path}`, within: root, isOnHost: false };
  }
  const path = await resolveRealPath(deps, declared);
  const isOnHost = !inOverlay || leavesRepository(inOverlay.path);
  const obstacle = isOnHost ? await findHostPathObstacle(deps, path) : null;
  if (obstacle)
    throw new Fault(
      'PAYLOAD_NO_WAY',
      `cannot restore ${declared}: ${path === declared ? 'it' : path} ${obstacle.detail}`,
      {
        data: {
          path: declared,
          reason: obstacle.reason,
          cure: `${obstacle.help}, or restore under another name with --target`,
        },
      },
    );
  return { kind, path, within: dirname(path), isOnHost };
}

/**
 * Finds where in the overlay the data of `treePath` is, or returns null. If a path is recorded as being in the overlay
 * (pinned), but is neither mounted nor there, the operator has moved its data to the state directory.
 */
async function findOverlayPath(
  { state, store, hostFiles }: Dependencies,
  stack: string,
  treePath: string,
  planned: readonly string[],
) {
  if (hostFiles.overlay === null) return null;
  for (const path of [...planned, ...readPins(state, stack).keys()]) {
    if ((leavesRepository(path) ? toOutsidePath(path) : path) !== treePath) continue;
    const location = join(hostFiles.overlay, path);
    const isMounted = planned.includes(path) || store.applied(stack)?.desired.overlay?.paths.includes(path);
    return isMounted || (await hostFiles.stat(location)) ? { path, location } : null;
  }
  return null;
}
