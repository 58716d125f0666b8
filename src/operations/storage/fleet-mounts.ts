// Lists what every deployed stack mounts. It reads the stored state, so a stopped stack or a silent node counts too.
import type { StackMounts } from '../../core/storage/ownership.ts';
import { listDefinedUses, listKnownUses } from '../../core/storage/stack-uses.ts';
import { listInventory, type StoredState } from '../../state/inventory.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';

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
