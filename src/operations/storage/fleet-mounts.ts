// Lists what every deployed stack mounts. It reads the stored state, so a stopped stack or a silent node counts too.
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { contains, overlaps } from '../../core/storage/location.ts';
import type { StackMounts } from '../../core/storage/ownership.ts';
import { listDefinedUses, listKnownUses } from '../../core/storage/stack-uses.ts';
import { listInventory, type StoredState } from '../../state/inventory.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { Dependencies } from '../dependencies.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';

export function listFleetMounts(deps: StoredState): readonly StackMounts[] {
  return listInventory(deps).flatMap((applied) => {
    if (isTemporaryStack(deps.state, applied)) return [];
    const { stack, desired } = applied;
    // The stored record still calls a mount writable after a commit has made it read-only, so the definition overrules
    // it.
    const readOnly = listDefinedUses(desired).filter(({ isWritable }) => !isWritable);
    const uses = listKnownUses(desired, deps.state.stack.storage.get(stack)?.uses).map((use) => ({
      location: use.location,
      isWritable:
        use.isWritable && !readOnly.some(({ service, target }) => service === use.service && target === use.target),
    }));
    return { stack, uses };
  });
}

/**
 * Whether a shared folder is the data of another stack, and so belongs in that stack's backups. That stack writes to the
 * folder, or mounts it from its own project folder.
 */
export function hasOtherOwner(
  deps: Dependencies,
  { name, node }: Pick<LoadedStack, 'name' | 'node'>,
  hostPath: string,
): boolean {
  const folder = { kind: 'path', node, path: hostPath } as const;
  return listFleetMounts(deps).some(({ stack, uses }) => {
    const isHolder = pathWithin(getTreeDir(deps.settings.stateDir, stack), hostPath) !== null;
    const owns = ({ location, isWritable }: StackMounts['uses'][number]): boolean =>
      isWritable ? overlaps(location, folder) : isHolder && contains(location, folder);
    return stack !== name && uses.some(owns);
  });
}
