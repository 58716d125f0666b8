// Tracks the stacks that a restore, clone, move or recover request created and that git does not declare.
// Their desired state is a synthetic commit built from their archive.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Store } from '../../ports/store.ts';
import { clearGenerationVolumes } from '../../state/data-generations.ts';
import { deleteSyntheticCommits, getSyntheticCommit, releaseRestorePins } from '../../state/synthetic-commits.ts';
import { clearInstalling, listUndeclared } from '../lifecycle/inventory.ts';

/**
 * Deletes the records of an uninstalled stack, including its synthetic commit. Unless `isDataRemoved` is set, the names
 * of its volumes stay stored, so that a later stack of this name finds them.
 */
export function deleteRequestStack(store: Store, stack: string, isDataRemoved: boolean): void {
  if (isDataRemoved) clearGenerationVolumes(store, stack);
  deleteSyntheticCommits(store, stack, new Set());
  releaseRestorePins(store);
  for (const prefix of ['refused', 'previous']) store.deleteValue(`${prefix}/${stack}`);
  clearInstalling(store, stack);
  store.deleteStack(stack);
}

/**
 * Lists the undeclared stacks that run a synthetic commit and must not be pruned. This excludes a restored stack that
 * was removed from git, and the temporary stack of a first boot or drill, which that operation removes itself.
 */
export const listRequestStacks = (store: Store, fleet: LoadedFleet): readonly Applied[] =>
  listUndeclared(fleet, store.allApplied()).filter((applied) => isCreatedByRequest(store, applied));

/** Whether a request created the stack, even if git has declared it since. */
export const isCreatedByRequest = (store: Store, applied: Applied): boolean =>
  !applied.prune && getSyntheticCommit(store, applied.revision) !== null && !isTemporaryStack(store, applied);

/** Whether this is the temporary stack of a drill or of a restore's first boot. */
export function isTemporaryStack(store: Store, { revision }: Applied): boolean {
  const commit = getSyntheticCommit(store, revision);
  return commit !== null && (commit.isolated === true || commit.enclosed !== undefined);
}
