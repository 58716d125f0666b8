// Finds the mounted files that vanished with the state directory, where no record is left to compare them with.

import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { isWithin } from '../../core/paths.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Dependencies } from '../dependencies.ts';
import { getTreeDir } from '../stack-paths.ts';

/**
 * Lists the mount sources that containers use but that no longer exist. A container holds on to the deleted file or
 * folder, so writing it again is not enough.
 */
export async function listLostSources(
  { files, store, settings }: Pick<Dependencies, 'files' | 'store' | 'settings'>,
  { stack, project }: Desired,
  sources: readonly string[],
  index: ObservedIndex,
): Promise<readonly string[]> {
  if (store.applied(stack) !== null) return [];
  const tree = getTreeDir(settings.stateDir, stack);
  const mounts = listProjectContainers(index, project).flatMap((container) => container.mounts);
  const inUse = sources.filter((source) => isWithin(source, tree) && mounts.some((mount) => mount.source === source));
  const found = await Promise.all(inUse.map((source) => files.exists(source)));
  return inUse.filter((_source, position) => !found[position]);
}
