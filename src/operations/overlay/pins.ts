// A deploy records the location and inode of each mount that it uses directly from the overlay, so that later changes
// in git or on disk cannot move the mount silently. Such a record is called a pin.
import { join } from 'node:path';
import type { Desired } from '../../core/state/desired.ts';
import type { MountSourceInfo } from '../../ports/host-files.ts';
import type { Pin } from '../../state/records/files.ts';
import type { State } from '../../state/state.ts';
import type { Dependencies } from '../dependencies.ts';

/** Returns where each of the stack's overlay mounts was when it was deployed, by repository path. */
export function readPins(state: State, stack: string): ReadonlyMap<string, Pin> {
  return new Map(state.stack.overlayPins.get(stack));
}

/** The folders of the overlay that deploys have created, as absolute paths. */
export const listCreatedFolders = (state: State): readonly string[] =>
  [...state.stack.overlayPins.entries()].flatMap(([, pins]) =>
    pins.flatMap(([, { location, isNew }]) => (isNew ? location : [])),
  );

export function arePinned(state: State, { stack, overlay }: Desired): boolean {
  const pins = readPins(state, stack);
  if (!overlay) return true;
  return overlay.paths.every((path) => pins.get(path)?.location === join(overlay.directory, path));
}

/**
 * Records the location and inode of each overlay mount. `created` are the paths that the overlay did not have before
 * this deploy. Records of mounts that this revision lacks are kept, because a rollback may bring the mounts back.
 */
export async function pinMounts(
  { state, hostFiles }: Dependencies,
  { stack, overlay }: Desired,
  created: readonly string[],
): Promise<void> {
  if (!overlay) return;
  const pins = new Map(readPins(state, stack));
  for (const path of overlay.paths) {
    const location = join(overlay.directory, path);
    const isNew = created.includes(path) || pins.get(path)?.isNew;
    pins.set(path, { location, inode: (await hostFiles.inspect(location))?.inode ?? '', ...(isNew && { isNew }) });
  }
  state.stack.overlayPins.put(stack, [...pins]);
}

/** An unmounted disk leaves an empty mount point behind, and the engine recreates a missing bind source empty. */
export function wasReplacedByEmptyDirectory(pin: Pin, info: MountSourceInfo): boolean {
  return info.kind === 'directory' && info.isEmpty && pin.inode !== '' && pin.inode !== info.inode;
}
