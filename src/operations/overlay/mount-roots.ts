// Records which project folder holds a relative mount source, where more than one stack has a say in that. The record
// outlives the stacks, so that no later commit moves the mount. Such a project folder is called the mount's root.
import { join, relative } from 'node:path';
import type { Desired, MountPlace } from '../../core/state/desired.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { WritablePath } from '../../ports/files.ts';
import type { Dependencies } from '../dependencies.ts';
import type { ResolvedStack } from '../mounted-files/stack-mounts.ts';
import { listWritablePaths } from '../mounted-files/writable-paths.ts';
import { getStacksDir, getTreeDir, pathWithin } from '../stack-paths.ts';

type Stored = Pick<Dependencies, 'state' | 'settings'>;

/** Returns null for a host path that is in no stack's project folder. */
export function splitTreePath(stateDir: string, hostPath: string): MountPlace | null {
  const stacksDir = getStacksDir(stateDir);
  const [, root, path = ''] =
    /^([^/]+\/tree(?:\/\.generation-\d+)?)(?:\/(.*))?$/.exec(pathWithin(stacksDir, hostPath) ?? '') ?? [];
  return root === undefined ? null : { root: join(stacksDir, root), path };
}

/** The stack's own project folder as a root means that the mount is neither shared nor taken from the overlay. */
export const readMountRoots = ({ state, settings }: Stored, stack: string): readonly MountPlace[] =>
  (state.stack.mountRoots.get(stack) ?? []).map((place) => ({
    ...place,
    root: join(getStacksDir(settings.stateDir), place.root),
  }));

export function putMountRoots(deps: Stored, stack: string, places: readonly MountPlace[]): void {
  const stacksDir = getStacksDir(deps.settings.stateDir);
  const roots = places.map(({ root, path, isCopy }) => ({
    root: relative(stacksDir, root),
    path,
    ...(isCopy && { isCopy }),
  }));
  deps.state.stack.mountRoots.put(stack, roots);
}

/** The folders that the stack mounts, or has mounted, from the project folder of another stack. */
export function listBorrowedFolders(deps: Stored, stack: string, desired?: Desired): readonly MountPlace[] {
  const tree = getTreeDir(deps.settings.stateDir, stack);
  return [...(desired?.mountRoots ?? []), ...readMountRoots(deps, stack)].filter(
    ({ root }) => pathWithin(tree, root) === null,
  );
}

/** The folders that other stacks mount from the stack's project folder. Each stays, even if it is empty. */
export function listLentFolders(deps: Stored, stack: string): readonly WritablePath[] {
  const tree = getTreeDir(deps.settings.stateDir, stack);
  return [...deps.state.stack.mountRoots.entries()]
    .filter(([other]) => other !== stack && getNodeName(other) === getNodeName(stack))
    .flatMap(([other]) => readMountRoots(deps, other))
    .flatMap(({ root, path }) => pathWithin(tree, join(root, path)) ?? [])
    .map((path) => ({ path, user: null, createsFolder: false }));
}

export function areMountRootsRecorded(deps: Stored, { stack, mountRoots = [] }: Desired): boolean {
  const recorded = readMountRoots(deps, stack);
  return mountRoots.every(({ path, root }) => recorded.some((place) => place.path === path && place.root === root));
}

/** Records the roots of a revision before its containers start, and creates the folders that it borrows. */
export async function recordMountRoots(
  deps: Dependencies,
  subject: ResolvedStack,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { desired } = subject.resolved;
  const { stack, mountRoots = [] } = desired;
  if (areMountRootsRecorded(deps, desired)) return;
  const borrowed = listBorrowedFolders(deps, stack, desired);
  for (const directory of new Set(borrowed.map(({ root }) => root))) {
    const writable = (await listWritablePaths(subject, directory, signal)).map((path) => ({ ...path, isShared: true }));
    if (writable.some(({ createsFolder }) => createsFolder))
      await deps.files.materialize({ directory, files: [], before: {}, writable, read: async () => new Uint8Array() });
  }
  const others = readMountRoots(deps, stack).filter(({ path }) => mountRoots.every((place) => place.path !== path));
  putMountRoots(deps, stack, [...others, ...mountRoots]);
}
