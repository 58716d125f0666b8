// Tracks the stacks that a restore, clone, move or recover request created and that git does not declare.
// Their desired state is a synthetic commit built from their archive.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import { clearGenerationVolumes } from '../../state/data-generations.ts';
import type { State } from '../../state/state.ts';
import { deleteSyntheticCommits, isCreatedByRequest, releaseRestorePins } from '../../state/synthetic-commits.ts';
import { listUndeclaredApplied } from '../../state/undeclared-stacks.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Deletes the records of an uninstalled stack, including its synthetic commit. Unless `isDataRemoved` is set, the names
 * of its volumes stay stored, so that a later stack of this name finds them.
 */
export function deleteRequestStack(state: State, stack: string, isDataRemoved: boolean): void {
  if (isDataRemoved) clearGenerationVolumes(state, stack);
  deleteSyntheticCommits(state, stack, new Set());
  releaseRestorePins(state);
  state.clearStack(stack, 'purge');
}

/**
 * Lists the undeclared stacks that run a synthetic commit and must not be pruned. This excludes a restored stack that
 * was removed from git, and the temporary stack of a first boot or drill, which that operation removes itself.
 */
export const listRequestStacks = (
  deps: Pick<Dependencies, 'store' | 'state'>,
  fleet: LoadedFleet,
): readonly Applied[] =>
  listUndeclaredApplied(deps.store, fleet).filter((applied) => isCreatedByRequest(deps.state, applied));
