// A stack is dormant if git suspends it and it was never deployed, like the projects that `init` finds stopped. Only a
// commit can start it, so until then its errors fail no run.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Hold } from '../../core/state/applied.ts';
import { isInInventory, type StoredState } from '../../state/inventory.ts';

/** Null unless the stack is dormant. */
export function findDormantHold(deps: StoredState, fleet: LoadedFleet, stack: string): Hold | null {
  const reason = fleet.suspensions?.get(stack);
  if (reason === undefined || isInInventory(deps, stack)) return null;
  return { kind: 'suspended', reason, sinceMs: 0, untilMs: 0, service: '' };
}
