// Decides for each relative mount source whether it is used in place from the overlay or lives in the state directory.

import { join, relative } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { MountSource } from '../../core/render/mounts/mount-sources.ts';
import type { Variant } from '../../core/render/variant.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Pin } from '../../state/records/files.ts';
import { createNotOnNodeFault } from '../mounted-files/remote-mounts.ts';
import { type RootChoice, RootChooser, type RootContext } from './choose-root.ts';
import { listDeployedPlaces } from './folder-users.ts';
import { findLocalData, hasCustomPermissions, listWrittenFiles } from './local-data.ts';
import { startsInOverlay } from './new-folders.ts';
import { isAtOrBelow, leavesRepository, trackedBelow } from './paths.ts';
import { listCreatedFolders, readPins, wasReplacedByEmptyDirectory } from './pins.ts';

export interface RelativeMount {
  /** Relative to the repository root. */
  readonly path: string;
  readonly isWritable: boolean;
}

export interface PlacementContext extends RootContext {
  readonly variant: Variant;
}

/** Both maps have the declared paths as their keys. A path that is in neither is in the stack's own project folder. */
export interface Placement {
  /** The paths in the overlay. */
  readonly inOverlay: ReadonlyMap<string, string>;
  /** The paths that are in the project folder of another stack, or that must stay in the stack's own. */
  readonly roots: ReadonlyMap<string, RootChoice>;
}

/** Settings and certificates, which are often mounted without `:ro` although the service only reads them. */
const SETTINGS_FILE =
  /(?:\.(?:conf|cnf|cfg|ini|toml|ya?ml|xml|properties|env|pem|crt|key)|file)$|(?:config|settings)\.\w+$/;

/** The paths of `mounts` are relative to the repository root. Throws OVERLAY_UNAVAILABLE or OVERLAY_CONFLICT. */
export async function placeMounts(context: PlacementContext, mounts: readonly MountSource[]): Promise<Placement> {
  const { deps, stack, variant, treeDir } = context;
  const [inOverlay, roots] = [new Map<string, string>(), new Map<string, RootChoice>()];
  // A sandboxed temporary stack, as for a rehearsal, may not even read the overlay.
  if (variant.enclosed || mounts.length === 0) return { inOverlay, roots };
  const isTrial = variant.isolated === true;
  const pins = isTrial ? new Map<string, Pin>() : readPins(deps.state, stack.name);
  const chooser = new RootChooser(context, mounts);
  // Sorting puts a directory before the mounts inside it, which must see the same files.
  for (const declared of [...new Set(mounts.map(({ path }) => path))].sort()) {
    if (Object.hasOwn(variant.generation?.folders ?? {}, declared)) continue;
    const path = await followTrackedLinks(context, declared);
    // A restored stack mounts the archived copy of a host file.
    if (stack.files.some((file) => file.isSealed && file.path === path)) continue;
    const mount = { path, isWritable: isWrittenTo(declared, mounts) };
    const pin = pins.get(path);
    const isLive = deps.store.applied(stack.name)?.desired.overlay?.paths.includes(path);
    const choice: RootChoice =
      isTrial || (pin && isLive) ? { root: treeDir } : await chooser.choose(declared, pin !== undefined);
    // Another copy of the application may have taken the folder over while this stack did not mount it.
    if (pin && !choice.isCopy) {
      if (await staysInOverlay(context, mount, pin)) inOverlay.set(declared, path);
      continue;
    }
    const isPrivate = choice.isPrivate && !(choice.isCopy && (await isSettingsFile(context, path)));
    const isNested = [...inOverlay.values()].some((outer) => isAtOrBelow(path, outer));
    // A folder inside another mount must be where that mount is, so it cannot start in the overlay by itself.
    const mayBeNew =
      mount.isWritable &&
      mounts.every((other) => (other.path === declared ? other.kind === 'bind' : !isAtOrBelow(declared, other.path)));
    const startsThere = async (): Promise<boolean> =>
      choice.isNewInOverlay ?? (mayBeNew && choice.root === treeDir && (await startsInOverlay(context, path)));
    const mayEnter = !isPrivate && !(mount.isWritable && (context.isFromArchive || isTrial));
    if (mayEnter && (await entersOverlay({ ...context, treeDir: choice.root }, mount, { isNested, startsThere })))
      inOverlay.set(declared, path);
    else if (isPrivate || choice.root !== treeDir) roots.set(declared, choice);
  }
  return { inOverlay, roots };
}

async function isSettingsFile({ deps: { hostFiles }, stack }: PlacementContext, path: string): Promise<boolean> {
  if (hostFiles.overlay === null || !SETTINGS_FILE.test(path) || trackedBelow(stack.files, path).length > 0)
    return false;
  return (await hostFiles.stat(join(hostFiles.overlay, path)))?.kind === 'file';
}

/** Whether a service can write at or below the path through any of its stack's mounts. */
export function isWrittenTo(path: string, mounts: readonly RelativeMount[]): boolean {
  return mounts.some((mount) => mount.isWritable && (isAtOrBelow(path, mount.path) || isAtOrBelow(mount.path, path)));
}

/** Resolves a path that leads through a symlink in git, because what counts is whether git tracks the link's target. */
async function followTrackedLinks({ deps: { hostFiles }, stack }: PlacementContext, path: string): Promise<string> {
  const { overlay } = hostFiles;
  if (overlay === null || !stack.files.some((file) => file.mode === '120000' && isWithin(path, file.path))) return path;
  const [root, target] = await Promise.all([hostFiles.inspect(overlay), hostFiles.inspect(join(overlay, path))]);
  const followed = root && target ? relative(root.realPath, target.realPath) : path;
  return leavesRepository(followed) ? path : followed;
}

async function staysInOverlay(context: PlacementContext, mount: RelativeMount, pin: Pin): Promise<boolean> {
  const { deps, stack, treeDir } = context;
  const { hostFiles } = deps;
  const location = join(hostFiles.overlay ?? treeDir, mount.path);
  const current = hostFiles.overlay === null ? null : await hostFiles.inspect(location);
  if (location !== pin.location) {
    const previous = await hostFiles.inspect(pin.location);
    if (previous && !previous.isEmpty && previous.realPath !== current?.realPath)
      throw conflict(stack, pin.location, location);
  }
  const isLive = deps.store.applied(stack.name)?.desired.overlay?.paths.includes(mount.path);
  if (current && !wasReplacedByEmptyDirectory(pin, current)) {
    if (!isLive && (await hasDataInState(context, mount))) throw conflict(stack, join(treeDir, mount.path), location);
    return true;
  }
  // The operator moved the data into the state directory, or replaced a read-only file with a committed one.
  if (await hasDataInState(context, mount)) return false;
  if (!mount.isWritable && stack.files.some((file) => file.path === mount.path)) return false;
  // The deploy that was to create the folder has failed, or the stack was removed, so no service misses any data.
  if (pin.isNew && !isLive) return hostFiles.overlay !== null && trackedBelow(stack.files, mount.path).length === 0;
  throw new Fault(
    'OVERLAY_UNAVAILABLE',
    `${stack.name} was deployed with ${pin.location}, which ${current ? 'was replaced by an empty directory' : 'no longer exists'}`,
    { data: { stack: stack.name, path: pin.location } },
  );
}

/** `context.treeDir` is the project folder that has the path otherwise, which may be that of another stack. */
async function entersOverlay(
  context: PlacementContext,
  mount: RelativeMount,
  { isNested, startsThere }: { readonly isNested: boolean; readonly startsThere: () => Promise<boolean> },
): Promise<boolean> {
  const { deps, stack, treeDir } = context;
  const { overlay } = deps.hostFiles;
  if (overlay === null) return false;
  const location = join(overlay, mount.path);
  const inState = join(treeDir, mount.path);
  const isTracked = trackedBelow(stack.files, mount.path).length > 0;
  // Unfinished edits in the checkout must not move a mount that is already served from git.
  if (isTracked && isDeployedFrom(context, inState)) return false;
  const info = await deps.hostFiles.inspect(location);
  if (info === null && !isNested) return !isTracked && startsThere();
  // A folder that a deploy of another stack has created must not draw a deployed mount to it.
  if (listCreatedFolders(deps.state).includes(location) && isMounted(context, inState)) return false;
  const hasData = async (): Promise<boolean> =>
    (await findLocalData(deps, { ...mount, location, files: stack.files })).length > 0;
  // A remote node cannot mount the controller's overlay. It uses git's files, or the copy that the operator made there.
  if (info !== null && !deps.hostFiles.isOverlayOnNode && (await deps.hostFiles.getSides())) {
    if (isDeployedFrom(context, inState) || !(await hasData()) || (await hasDataOnNode(context, mount))) return false;
    throw createNotOnNodeFault(stack.name, location, inState);
  }
  if (await hasDataInState(context, mount)) {
    if (await hasData()) throw conflict(stack, inState, location);
    return false;
  }
  if (!isTracked || (isNested && mount.isWritable) || (await hasData())) return true;
  if (!mount.isWritable) return false;
  const isPlaceholder = info?.kind === 'file' && info.isEmpty;
  const mayBeShared = stack.layout.kind === 'compose' && !isAtOrBelow(mount.path, stack.layout.directory);
  return isPlaceholder || mayBeShared || hasCustomPermissions(deps, location);
}

function isMounted({ deps, stack }: PlacementContext, location: string): boolean {
  return listDeployedPlaces(deps, stack.name)?.some(({ root, path }) => join(root, path) === location) ?? false;
}

function isDeployedFrom({ deps, stack }: PlacementContext, location: string): boolean {
  const services = deps.store.applied(stack.name)?.desired.services ?? [];
  return services.some(({ mounts }) => mounts.some(({ source }) => relative(source, location) === ''));
}

async function hasDataInState({ deps, stack, treeDir }: PlacementContext, mount: RelativeMount): Promise<boolean> {
  if (leavesRepository(mount.path)) return false;
  // The state directory holds the files of the last deploy, which the revision being resolved may have changed.
  const files = listWrittenFiles(deps.store, stack.name);
  return (await findLocalData(deps, { ...mount, location: join(treeDir, mount.path), files })).length > 0;
}

/**
 * Whether the remote node has its own data for the mount in its state directory. An empty folder counts, unless it may
 * have been created for files from git: by creating one, the operator chooses to start without the overlay's data.
 */
async function hasDataOnNode(context: PlacementContext, mount: RelativeMount): Promise<boolean> {
  if (leavesRepository(mount.path)) return false;
  if (trackedBelow(context.stack.files, mount.path).length > 0) return hasDataInState(context, mount);
  return (await context.deps.hostFiles.stat(join(context.treeDir, mount.path))) !== null;
}

function conflict({ name }: LoadedStack, from: string, to: string): Fault {
  return new Fault('OVERLAY_CONFLICT', `${name} has data in ${from}, but would now mount ${to} instead`, {
    data: { stack: name, from, to },
  });
}
