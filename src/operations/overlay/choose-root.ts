// Decides which stacks share a relative mount source. Stacks that mount one untracked folder share it, as they do in a
// checkout. Copies of one application, such as staging and production, do not share what they write.

import { join } from 'node:path';
import { isConfined } from '../../core/host-access/policy.ts';
import { isWithin } from '../../core/paths.ts';
import type { MountSource } from '../../core/render/mounts/mount-sources.ts';
import type { LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import type { MountPlace } from '../../core/state/desired.ts';
import type { Listing } from '../../core/state/listing.ts';
import type { Dependencies } from '../dependencies.ts';
import { selectIgnored } from '../mounted-files/ignored-files.ts';
import { getTreeDir } from '../stack-paths.ts';
import {
  areCopies,
  describeUser,
  type FolderUser,
  isInFolderOf,
  listDeployedPlaces,
  listOtherUsers,
  observePlaces,
  rankUsers,
} from './folder-users.ts';
import { findLocalData, listWrittenFiles } from './local-data.ts';
import { readMountRoots } from './mount-roots.ts';
import { startsInOverlay } from './new-folders.ts';
import { isAtOrBelow, leavesRepository, overlaps, trackedBelow } from './paths.ts';

export interface RootContext {
  readonly deps: Dependencies;
  readonly stack: LoadedStack;
  readonly fleet: LoadedFleet;
  readonly listing: Listing;
  readonly treeDir: string;
  /** True for a restore, clone or drill. */
  readonly isFromArchive: boolean;
}

export interface RootChoice {
  /** The project folder that has the path, unless the overlay has it. */
  readonly root: string;
  /** The path stays in the stack's own project folder, whatever the overlay has. */
  readonly isPrivate?: true;
  /** Another copy of the application keeps the folder. */
  readonly isCopy?: true;
  /** Names that copy, until this stack is deployed. */
  readonly keeper?: string;
  /** For a shared folder, whether it is created in the overlay. */
  readonly isNewInOverlay?: boolean;
}

export class RootChooser {
  readonly #context: RootContext;
  readonly #mounts: readonly MountSource[];
  readonly #recorded: readonly MountPlace[];
  readonly #deployed: readonly MountPlace[] | null;
  #observed: ReturnType<typeof observePlaces> | undefined;

  /** The paths of `mounts` are relative to the repository root. */
  constructor(context: RootContext, mounts: readonly MountSource[]) {
    this.#context = context;
    this.#mounts = mounts;
    this.#recorded = readMountRoots(context.deps, context.stack.name);
    this.#deployed = listDeployedPlaces(context.deps, context.stack.name);
  }

  /** Chooses the root of a path that the stack does not run on in the overlay. `wasInOverlay` says that it once did. */
  async choose(path: string, wasInOverlay = false): Promise<RootChoice> {
    const { deps, stack, fleet, treeDir, isFromArchive } = this.#context;
    const own: RootChoice = { root: treeDir };
    const binds = this.#mounts.filter(({ kind }) => kind === 'bind' || kind === 'device');
    if (binds.every((mount) => mount.path !== path)) return own;
    const isData = binds.some(
      (mount) => mount.isWritable && (isAtOrBelow(mount.path, path) || this.#isFolderAround(mount.path, path)),
    );
    const recorded = this.#findPlace(this.#recorded, path);
    if (recorded?.root === treeDir) return { ...own, isPrivate: true, ...(recorded.isCopy && { isCopy: true }) };
    if (recorded) return (await this.#isNowFromGit({ ...recorded, path })) ? own : { root: recorded.root };
    if (isFromArchive || (!isData && trackedBelow(stack.files, path).length > 0)) return own;
    const deployed = await this.#findDeployedPlace(path);
    if (deployed && isData && (await this.#wasUntracked(deployed, path))) return { ...own, isPrivate: true };
    // This is the common case, which must cost no look at the other stacks.
    if (deployed && (!isData || deps.hostFiles.overlay === null)) return own;

    const others = await this.#addObserved(listOtherUsers(deps, fleet, stack, path, deployed !== null), path);
    const places = deployed ? [deployed] : await this.#listOwnPlaces(path, others.length > 0);
    const self = describeUser(stack, path, places);
    const current = deployed ?? this.#findPlace(places, path);
    if (current?.root === deps.hostFiles.overlay) return own;
    if (!deployed && current && !isWithin(current.root, treeDir)) return { root: current.root };
    const copies = isData ? others.filter((user) => areCopies(self, user) && this.#mayWrite(user, path)) : [];
    const rivals = copies.filter(({ places }) => !wasInOverlay || places.length > 0);
    const [keeper = self] = rankUsers([self, ...rivals], path, deps.hostFiles.overlay);
    if (keeper !== self) return { ...own, isPrivate: true, isCopy: true, ...(!current && { keeper: keeper.name }) };
    const sharers = others.filter((user) => !copies.includes(user));
    if (current || sharers.length === 0 || !this.#isData(path) || (await this.#hasData({ root: treeDir, path })))
      return own;
    return this.#share(self, path);
  }

  /** Chooses for a folder that is new to the stack, and that other stacks may use. */
  async #share(self: FolderUser, path: string): Promise<RootChoice> {
    const { deps, stack, fleet, treeDir } = this.#context;
    const { overlay } = deps.hostFiles;
    const mayShare = ({ name }: FolderUser): boolean => !isConfined(deps.settings.hostAccess, name);
    // A mount inside a writable one from git must see the same files.
    const isNested = this.#mounts.some(
      (mount) => mount.isWritable && isAtOrBelow(path, mount.path) && !this.#isData(mount.path),
    );
    if (isNested || !mayShare(self)) return { root: treeDir };
    // Stacks that mount parts of a folder must all be where the stack is that mounts the whole of it.
    const [folder = path] = [self, ...listOtherUsers(deps, fleet, stack, path)]
      .flatMap(({ binds, places }) => [...binds.filter(({ isPrefix }) => !isPrefix), ...places])
      .map((mount) => mount.path)
      .filter((outer) => this.#isFolderAround(outer, path))
      .sort();
    // The stack in whose folder the path lies may mount it through a variable, or in a later commit.
    const isOwner = (user: FolderUser): boolean =>
      isInFolderOf(user, folder) && !(isInFolderOf(self, folder) && self.directory.length >= user.directory.length);
    const others = (await this.#addObserved(listOtherUsers(deps, fleet, stack, folder), folder))
      .filter(mayShare)
      .map((user) => this.#keepData(user, folder))
      .filter((user) => user.places.length > 0 || user.binds.some(({ isPrefix }) => !isPrefix) || isOwner(user));
    if (others.length === 0) return { root: treeDir };
    const [holder = self, ...rest] = rankUsers([describeUser(stack, folder, []), ...others], folder, overlay);
    const place = this.#findPlace(holder.places, path) ?? holder.places[0];
    if (place) return { root: place.root === overlay ? treeDir : place.root, isNewInOverlay: place.root === overlay };
    const isNewInOverlay =
      holder.stack !== null &&
      [holder, ...rest].some(({ binds }) => binds.some(({ isWritable }) => isWritable)) &&
      holder.binds.every((bind) => bind.isPrefix || this.#isData(bind.path)) &&
      (await startsInOverlay({ deps, stack: holder.stack, fleet }, folder));
    return { root: getTreeDir(deps.settings.stateDir, holder.name), isNewInOverlay };
  }

  /** Drops the mounts of a folder from git, of which each stack has its own, unless that is the stack's own folder. */
  #keepData(user: FolderUser, folder: string): FolderUser {
    const counts = ({ path }: { readonly path: string }): boolean =>
      this.#isData(path) || (isInFolderOf(user, path) && isAtOrBelow(folder, path));
    return { ...user, binds: user.binds.filter(counts), places: user.places.filter(counts) };
  }

  /** A path with a variable may be any path, until the stack has containers that show which. */
  #mayWrite({ name, binds, places }: FolderUser, path: string): boolean {
    const isDeployed = this.#context.deps.store.applied(name) !== null;
    const isWritten = binds.some((bind) => bind.isWritable && overlaps(bind.path, path));
    if (places.length > 0) return isWritten || binds.length === 0;
    return binds.some(({ isWritable, isPrefix }) => isWritable && !(isPrefix && isDeployed));
  }

  /** Whether git has nothing at the path, and no link or submodule on the way to it. */
  #isData(path: string): boolean {
    const { entries } = this.#context.listing;
    return (
      !leavesRepository(path) &&
      trackedBelow(entries, path).length === 0 &&
      entries.every((entry) => !isWithin(path, entry.path))
    );
  }

  #isFolderAround(outer: string, path: string): boolean {
    return outer !== path && isAtOrBelow(path, outer) && this.#isData(outer);
  }

  /** Finds the place of the path itself, or else that of a data folder around it or inside it. */
  #findPlace(places: readonly MountPlace[], path: string): MountPlace | undefined {
    return (
      places.find((place) => place.path === path) ??
      places.find((place) => this.#isFolderAround(place.path, path) || this.#isFolderAround(path, place.path))
    );
  }

  /** A restore gives a stack an empty folder in place of one that it only read from another stack. */
  async #findDeployedPlace(path: string): Promise<MountPlace | null> {
    const { deps, stack, treeDir } = this.#context;
    const inTree = (this.#deployed ?? []).filter(({ root }) => isWithin(root, treeDir));
    const place = inTree.find((other) => other.path === path);
    if (!place) return null;
    const isRestored = deps.source.variant(deps.store.applied(stack.name)?.desired.revision ?? '') !== null;
    const isRead = this.#mounts.every((mount) => !mount.isWritable || !overlaps(mount.path, path));
    return isRestored && isRead && this.#isData(path) && !(await this.#hasData(place)) ? null : place;
  }

  /** Without a record of the stack, its containers tell. Only a stack that was deployed has a project folder. */
  async #listOwnPlaces(path: string, isContested: boolean): Promise<readonly MountPlace[]> {
    const { deps, stack, treeDir } = this.#context;
    if (this.#deployed) return this.#deployed.filter((place) => place.path !== path && isWithin(place.root, treeDir));
    return isContested || (await deps.hostFiles.stat(treeDir)) ? this.#observe(stack.name) : [];
  }

  #addObserved(users: readonly FolderUser[], path: string): Promise<FolderUser[]> {
    return Promise.all(
      users.map(async (user) =>
        user.stack === null || user.places.length > 0 || this.#context.deps.store.applied(user.name)
          ? user
          : describeUser(user.stack, path, await this.#observe(user.name)),
      ),
    );
  }

  async #observe(stack: string): Promise<readonly MountPlace[]> {
    this.#observed ??= observePlaces(this.#context.deps, this.#context.stack.node);
    return (await this.#observed)(stack);
  }

  async #hasData({ root, path }: MountPlace): Promise<boolean> {
    const { deps, stack } = this.#context;
    const files = listWrittenFiles(deps.store, stack.name);
    return (await findLocalData(deps, { location: join(root, path), path, files, isWritable: true })).length > 0;
  }

  /** Whether git has begun to track a path that was mounted before it existed, and that nobody has written to. */
  async #isNowFromGit(place: MountPlace): Promise<boolean> {
    const { stack, isFromArchive } = this.#context;
    return !isFromArchive && trackedBelow(stack.files, place.path).length > 0 && !(await this.#hasData(place));
  }

  /**
   * Whether the commit stops tracking the mounted files and ignores them. A checkout keeps such files too, and its old
   * versions must not take the place of the service's.
   */
  async #wasUntracked({ root }: MountPlace, path: string): Promise<boolean> {
    const { deps, stack, listing, treeDir } = this.#context;
    if (root !== treeDir || deps.hostFiles.overlay === null || trackedBelow(stack.files, path).length > 0) return false;
    const written = trackedBelow(listWrittenFiles(deps.store, stack.name), path).map((file) => file.path);
    return (await selectIgnored(deps.source, listing, written)).length > 0;
  }
}
