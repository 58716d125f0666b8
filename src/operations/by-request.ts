// Tracks the stacks that a restore, clone, move or recover request created and that git does not declare.
// Their desired state is a synthetic commit built from their archive.
import type { LoadedFleet } from '../core/spec/loaded.ts';
import type { Applied } from '../core/state/applied.ts';
import type { Store } from '../ports/store.ts';
import { forgetMade, madeCommit, releaseMadePins } from './archive/synthetic-commit.ts';
import { forgetVolumes } from './archive/generations.ts';
import { forgetInstalling, leftOf } from './inventory.ts';

/**
 * Deletes the records of an uninstalled stack, including its synthetic commit. Unless `isDataRemoved` is set, the names
 * of its volumes stay stored, so that a later stack of this name finds them.
 */
export function forgetByRequest(store: Store, stack: string, isDataRemoved: boolean): void {
  if (isDataRemoved) forgetVolumes(store, stack);
  forgetMade(store, stack, new Set());
  releaseMadePins(store);
  for (const prefix of ['refused', 'previous']) store.deleteValue(`${prefix}/${stack}`);
  forgetInstalling(store, stack);
  store.forget(stack);
}

/**
 * Lists the undeclared stacks that run a synthetic commit and must not be pruned. This excludes a restored stack that
 * was removed from git, and the temporary stack of a first boot or drill, which that operation removes itself.
 */
export const livesByRequest = (store: Store, fleet: LoadedFleet): readonly Applied[] =>
  leftOf(fleet, store.allApplied()).filter((applied) => wasMade(store, applied));

/** Whether a request created the stack, even if git has declared it since. */
export const wasMade = (store: Store, applied: Applied): boolean =>
  !applied.prune && madeCommit(store, applied.revision) !== null && !isOnItsWay(store, applied);

/** Whether this is the temporary stack of a drill or of a restore's first boot. */
export function isOnItsWay(store: Store, { revision }: Applied): boolean {
  const commit = madeCommit(store, revision);
  return commit !== null && (commit.isolated === true || commit.enclosed !== undefined);
}
