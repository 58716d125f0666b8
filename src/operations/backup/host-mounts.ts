// Describes what a restore does to the mounts from the overlay.
import { join } from 'node:path';
import type { Dependencies } from '../dependencies.ts';
import { isAtOrBelow } from '../overlay/paths.ts';

/** The other deployed stacks that mount this overlay path or a part of it. */
function listOtherUsers({ store }: Dependencies, stack: string, path: string): readonly string[] {
  return store
    .allApplied()
    .filter((other) => other.stack !== stack && other.desired.overlay?.paths.some((used) => isAtOrBelow(used, path)))
    .map((other) => other.stack);
}

/** Returns the plan lines for overlay mounts whose `restored` folders move to the state directory. */
export function describeOverlayRestore(
  deps: Dependencies,
  stack: string,
  restored: readonly string[],
): readonly string[] {
  const overlay = deps.store.applied(stack)?.desired.overlay;
  if (!overlay) return [];
  return overlay.paths
    .filter((path) => restored.includes(path))
    .flatMap((path) => [
      `${join(overlay.directory, path)} is left untouched and never removed; ${stack} mounts the restored copy in the state directory instead`,
      ...listOtherUsers(deps, stack, path).map(
        (other) => `${other} keeps using the overlay's ${path}, and will not see the restored copy`,
      ),
    ]);
}
