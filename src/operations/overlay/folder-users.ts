// Finds the stacks on a node that mount the same folder of the repository, and where each of them has that folder.

import { basename, dirname, relative } from 'node:path';
import type { DeclaredBind, LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired, MountPlace } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { listBindSources, listContainerMounts } from '../../core/state/service-mounts.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { getHostPath } from '../../core/storage/location.ts';
import type { Dependencies } from '../dependencies.ts';
import { getProjectPath, getTreeDir } from '../stack-paths.ts';
import { readMountRoots, splitTreePath } from './mount-roots.ts';
import { isAtOrBelow, overlaps } from './paths.ts';
import { readPins } from './pins.ts';

export interface FolderUser {
  readonly name: string;
  /** Null for a deployed stack that the commit cannot load. */
  readonly stack: LoadedStack | null;
  /** The project directory, relative to the repository root. */
  readonly directory: string;
  /** The binds of its Compose files that may overlap the folder. */
  readonly binds: readonly DeclaredBind[];
  /** Its deployed mounts that overlap the folder. */
  readonly places: readonly MountPlace[];
}

const toPlace = ({ settings, hostFiles: { overlay } }: Dependencies, source: string): MountPlace[] => {
  const inTree = splitTreePath(settings.stateDir, source);
  if (inTree) return [inTree];
  return overlay === null ? [] : [{ root: overlay, path: relative(overlay, source) }];
};

const sourcesByDesired = new WeakMap<Desired, readonly string[]>();

function listDefinedSources(desired: Desired): readonly string[] {
  const sources = sourcesByDesired.get(desired) ?? listBindSources(desired.services.flatMap(listContainerMounts));
  sourcesByDesired.set(desired, sources);
  return sources;
}

/** Where the stack has its mounts according to the state. Returns null if it is not deployed. */
export function listDeployedPlaces(deps: Dependencies, stack: string): readonly MountPlace[] | null {
  const desired = deps.store.applied(stack)?.desired;
  if (!desired) return null;
  if (desired.swarm) return [];
  // Only the recorded uses show the devices of volumes, and paths that the definition masks.
  const used = (deps.state.stack.storage.get(stack)?.uses ?? []).flatMap(({ location }) => getHostPath(location) || []);
  return [...listDefinedSources(desired), ...used].flatMap((source) => toPlace(deps, source));
}

/** Tells where the containers of each stack have their mounts, which is all there is to know before a takeover. */
export async function observePlaces(deps: Dependencies, node: string): Promise<(stack: string) => MountPlace[]> {
  // `validate` may have no engine, and contacts no other node.
  if (deps.settings.lacksHost || node !== (deps.node ?? LOCAL_NODE)) return () => [];
  const { containers } = await deps.engine.observe({ inspect: [] });
  return (stack) =>
    containers
      .filter(({ project }) => project === getProjectName(stack))
      .flatMap(({ mounts }) => mounts.filter(({ kind }) => kind === 'bind'))
      .flatMap(({ source }) => toPlace(deps, source));
}

export function describeUser(stack: LoadedStack, path: string, places: readonly MountPlace[]): FolderUser {
  return {
    name: stack.name,
    stack,
    directory: getProjectPath(stack),
    binds: (stack.binds ?? []).filter((bind) => overlaps(bind.path, path)),
    places: places.filter((place) => overlaps(place.path, path)),
  };
}

/**
 * Lists the other Compose stacks on the node that may mount something in or around `path`, or in whose folder it lies.
 * A stack that git has dropped is left out, because its successor is not a second user, and so is a copy that has a
 * folder of its own. `skipsVariables` leaves out the stacks that could only reach the path through a variable.
 */
export function listOtherUsers(
  deps: Dependencies,
  fleet: LoadedFleet,
  self: LoadedStack,
  path: string,
  skipsVariables = false,
): FolderUser[] {
  const listPlaces = (name: string): readonly MountPlace[] => {
    const pinned = [...readPins(deps.state, name).values()].flatMap(({ location }) => toPlace(deps, location));
    return [...readMountRoots(deps, name), ...(listDeployedPlaces(deps, name) ?? pinned)];
  };
  const mayUse = (stack: LoadedStack): boolean =>
    isInFolderOf({ directory: getProjectPath(stack) }, path) ||
    (stack.binds ?? []).some((bind) => overlaps(bind.path, path) || (bind.isPrefix && !skipsVariables));
  const declared = [...fleet.stacks.values()]
    .filter(({ name, node, runtime }) => name !== self.name && node === self.node && runtime === 'compose')
    .filter((stack) => stack.layout.kind === 'compose' && mayUse(stack))
    .map((stack) => describeUser(stack, path, listPlaces(stack.name)));
  const broken = [...fleet.broken.keys()].flatMap((name): FolderUser[] => {
    const desired = getNodeName(name) === self.node && name !== self.name && deps.store.applied(name)?.desired;
    if (!desired) return [];
    const directory = relative(getTreeDir(deps.settings.stateDir, name), desired.projectDir);
    const places = listPlaces(name).filter((place) => overlaps(place.path, path));
    return places.length === 0 ? [] : [{ name, stack: null, directory, binds: [], places }];
  });
  return [...declared, ...broken]
    .filter((user) => user.binds.length + user.places.length > 0 || isInFolderOf(user, path))
    .filter(({ places }) => !places.some((place) => place.isCopy && isAtOrBelow(path, place.path)));
}

export const isInFolderOf = ({ directory }: Pick<FolderUser, 'directory'>, path: string): boolean =>
  directory !== '' && isAtOrBelow(path, directory);

/**
 * Whether two stacks run the same application, as staging and production do. They have the same first Compose file, or
 * the same service in one folder, or get the mount from one file. A file of common settings that points out of its own
 * folder does not count.
 */
export function areCopies(a: FolderUser, b: FolderUser): boolean {
  const [filesOfA, filesOfB] = [listFiles(a), listFiles(b)];
  if (!a.stack || !b.stack) return a.directory === b.directory;
  const hasSameService = a.stack.declaredServices?.some((name) => b.stack?.declaredServices?.includes(name));
  if (filesOfA[0] === filesOfB[0] || (a.directory === b.directory && hasSameService)) return true;
  return a.binds.some(
    ({ file, path }) =>
      b.binds.some((other) => other.file === file && other.path === path) &&
      ([...filesOfA, ...filesOfB].includes(file) || isAtOrBelow(path, dirname(file))),
  );
}

const listFiles = ({ stack }: FolderUser): readonly string[] =>
  stack?.layout.kind === 'compose' ? stack.layout.files : [];

/** Sorts the stacks by their claim to the folder. Every stack that asks gets the same order. */
export function rankUsers(users: readonly FolderUser[], path: string, overlay: string | null): FolderUser[] {
  const listMerits = (user: FolderUser): number[] => [
    Number(user.places.some(({ root }) => root === overlay)),
    Number(user.places.length > 0),
    isInFolderOf(user, path) ? user.directory.length : 0,
    Number(user.stack !== null && dirname(user.stack.place.file) === (user.directory || '.')),
    Number(getProjectName(user.name) === basename(user.directory)),
  ];
  return users.toSorted((a, b) => {
    const meritsOfA = listMerits(a);
    const lead = listMerits(b)
      .map((merit, index) => merit - (meritsOfA[index] ?? 0))
      .find((difference) => difference !== 0);
    return lead ?? (a.name < b.name ? -1 : 1);
  });
}
