// Deletes the status of stacks that git no longer declares and that were never deployed.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Hold } from '../../core/state/applied.ts';
import { isInInventory } from '../../state/inventory.ts';
import { isLocked } from '../../state/leases.ts';
import { isDeclared } from '../../state/undeclared-stacks.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { Dependencies } from '../dependencies.ts';
import { isRestoredHold, outlastsDeclaration } from '../reconcile/request-holds.ts';

/**
 * Deletes the status that an undeclared stack has left behind, typically an invalid stack that was then removed from
 * git. Nothing is deleted while the fleet has a load error, or for a stack that is busy or manually held. A hold for a
 * missed restore is kept, so that the stack does not start empty if git declares it again. So is the hold of a stack
 * that has been replaced on another node.
 */
export function deleteUndeclaredStatus(
  deps: Dependencies,
  fleet: LoadedFleet,
  isQueued: (stack: string) => boolean = () => false,
): void {
  const { store, state } = deps;
  if (fleet.diagnostics.some((diagnostic) => diagnostic.severity === 'error')) return;
  const stored = [...store.allConditions().keys(), ...store.allHolds().keys()];
  for (const stack of new Set(stored.filter((name) => !isDeclared(fleet, name)))) {
    // Pseudo stacks such as `@fleet` start with a character that no stack name can start with.
    if (isInInventory(deps, stack) || !/^[a-z0-9]/.test(stack) || store.attempt(stack) !== null) continue;
    if (!store.holds(stack).every(isRequestHold) || isQueued(stack) || isLocked(deps, stack)) continue;
    // The target of a restore may not be declared yet.
    if (findUnfinishedRestore(deps, stack)) continue;
    if (!store.holds(stack).some(outlastsDeclaration)) state.clearStack(stack, 'reset');
    else if (store.conditions(stack).length > 0) store.putConditions(stack, []);
  }
}

const isRequestHold = (hold: Hold): boolean =>
  outlastsDeclaration(hold) || isRestoredHold(hold) || (hold.kind === 'held' && hold.whileDeclared !== undefined);
