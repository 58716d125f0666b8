// A data folder that exists nowhere yet starts in the checkout that serves as the overlay. That is where
// `docker compose up` would create it, so a person who runs that command there finds the stack's data.
import { dirname, join, relative } from 'node:path';
import { listMounts } from '../../core/compose/project.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { createsHostPath } from '../../core/hook/mount.ts';
import { isWithin } from '../../core/paths.ts';
import type { LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { listContainerMounts, listWritableSources, trimSlashes } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { WritablePath } from '../../ports/files.ts';
import type { Dependencies } from '../dependencies.ts';
import type { ResolvedStack } from '../mounted-files/stack-mounts.ts';
import { listWritablePaths } from '../mounted-files/writable-paths.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { findLocalData, listWrittenFiles } from './local-data.ts';
import { isAtOrBelow, leavesRepository, overlaps, trackedBelow } from './paths.ts';
import { listCreatedFolders, readPins } from './pins.ts';

interface DeclaredStack {
  readonly deps: Dependencies;
  readonly stack: LoadedStack;
  readonly fleet: LoadedFleet;
}

/**
 * Whether an untracked, writable bind source that the overlay does not have yet is to be created there, instead of in
 * the state directory. `path` is a repository path.
 */
export async function startsInOverlay(declared: DeclaredStack, path: string): Promise<boolean> {
  const { deps, stack } = declared;
  const { hostFiles, store } = deps;
  const { overlay, isOverlayOnNode } = hostFiles;
  const { layout } = stack;
  if (overlay === null || layout.kind !== 'compose' || !isAtOrBelow(path, layout.directory)) return false;
  if (stack.node !== LOCAL_NODE && !isOverlayOnNode) return false;
  // A stack that has data in the state directory keeps its data together there.
  const applied = store.applied(stack.name)?.desired;
  const isData = (source: string): boolean => trackedBelow(stack.files, source).length === 0;
  if (applied && listStateSources(deps, applied).some(isData)) return false;
  if (listFolderMates(declared).length > 0) return false;
  if (!(await isCheckout(deps, overlay, layout.files)) || (await existsInState(declared, path))) return false;
  if (!isOverlayOnNode && (await hostFiles.getSides())) return false;
  // Stay out of the overlay if another stack has this folder in the state directory, because the two would conflict.
  const isInTheWay = (source: string): boolean => overlaps(source, path);
  return !store
    .allApplied()
    .some(
      ({ desired }) => getNodeName(desired.stack) === stack.node && listStateSources(deps, desired).some(isInTheWay),
    );
}

/** The other stacks on the node whose relative paths start from the same folder. */
function listFolderMates({ stack: { name, node, layout }, fleet }: DeclaredStack): readonly LoadedStack[] {
  if (layout.kind !== 'compose') return [];
  return [...fleet.stacks.values()].filter(
    (other) =>
      other.name !== name &&
      other.node === node &&
      other.layout.kind === 'compose' &&
      other.layout.directory === layout.directory,
  );
}

/** The repository paths that a deployed stack writes to in the state directory. */
function listStateSources({ settings }: Dependencies, { stack, services }: Desired): readonly string[] {
  const tree = getTreeDir(settings.stateDir, stack);
  return listWritableSources(services.flatMap(listContainerMounts)).flatMap((source) => pathWithin(tree, source) ?? []);
}

/**
 * Whether the overlay is a checkout, with `.git` or the Compose file. Nobody runs Compose in an overlay that holds only
 * env files, and its owner may not expect data there.
 */
async function isCheckout({ hostFiles }: Dependencies, overlay: string, files: readonly string[]): Promise<boolean> {
  for (const path of ['.git', ...files.slice(0, 1)]) if (await hostFiles.stat(join(overlay, path))) return true;
  return false;
}

/**
 * Whether the state directory already has the folder. An empty one counts, because a container may mount it, unless it
 * exists only for a file from git such as `.gitkeep`.
 */
async function existsInState({ deps, stack }: DeclaredStack, path: string): Promise<boolean> {
  const location = join(getTreeDir(deps.settings.stateDir, stack.name), path);
  if (!stack.files.some((file) => isAtOrBelow(file.path, path))) return (await deps.hostFiles.stat(location)) !== null;
  const files = listWrittenFiles(deps.store, stack.name);
  return (await findLocalData(deps, { location, path, files, isWritable: true })).length > 0;
}

/**
 * Creates the missing data folders among the stack's `paths` in the overlay, and returns the paths that were missing.
 * The engine would create a folder and its parents for root, after which the checkout's owner could not pull.
 */
export async function createNewFolders(
  deps: Dependencies,
  subject: ResolvedStack,
  directory: string,
  paths: readonly string[],
  signal: AbortSignal | undefined,
): Promise<readonly string[]> {
  const [missing, shared]: [string[], string[]] = [[], []];
  const pins = readPins(deps.state, subject.stack.name);
  const createdForOthers = listCreatedFolders(deps.state);
  for (const path of paths) {
    const isUntracked = !leavesRepository(path) && trackedBelow(subject.stack.files, path).length === 0;
    if (!isUntracked) continue;
    if ((await deps.hostFiles.stat(join(directory, path))) === null) missing.push(path);
    else if (!pins.has(path) && createdForOthers.includes(join(directory, path))) shared.push(path);
  }
  if (missing.length + shared.length === 0) return missing;
  const mounts = listMounts(await subject.resolved.project(signal));
  const users = (await listWritablePaths(subject, directory, signal)).filter(({ user }) => user !== null);
  for (const path of [...missing, ...shared]) {
    const location = join(directory, path);
    const mayCreate = mounts.some((mount) => trimSlashes(mount.source ?? '') === location && createsHostPath(mount));
    if (!mayCreate) continue;
    const own = users.filter((mount) => isWithin(path, mount.path));
    // Git needs to write into a folder of which it tracks a `.gitkeep`.
    const isKept = own.length === 0 && subject.stack.files.some((file) => isAtOrBelow(file.path, path));
    const forOwner = await describeGitFolders(deps, directory, isKept ? path : dirname(path));
    for (const writable of [forOwner, [...own, { path, user: null, createsFolder: true, isShared: true }]])
      await deps.files
        .materialize({ directory, files: [], before: {}, writable, read: async () => new Uint8Array() })
        // The engine creates the folder if this process may not.
        .catch(ignoreCodes('FILES_FAILED'));
  }
  return missing;
}

/** Lists the missing folders down to `path`, for the owner of the nearest folder that exists. */
async function describeGitFolders(
  { hostFiles }: Dependencies,
  directory: string,
  path: string,
): Promise<readonly WritablePath[]> {
  const missing: string[] = [];
  let folder = join(directory, path);
  for (; relative(directory, folder) !== '' && (await hostFiles.stat(folder)) === null; folder = dirname(folder))
    missing.unshift(relative(directory, folder));
  for await (const { uid } of hostFiles.walk(folder, { isShallow: true }))
    return missing.map((parent) => ({ path: parent, user: { uid, gid: null, isOnHost: true }, createsFolder: true }));
  return [];
}
