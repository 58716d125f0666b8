// Lists the stacks that the state has and a fleet does not declare. Every reconcile asks, so this must not read all stacks.
import type { LoadedFleet } from '../core/spec/loaded.ts';
import type { Applied } from '../core/state/applied.ts';
import type { Store } from '../ports/store.ts';
import type { StoredState } from './inventory.ts';

/** The undeclared stacks among the applied records up to `position`. Some may have been deleted since. */
interface Scan {
  position: number;
  readonly stacks: Set<string>;
}

const scans = new WeakMap<Store, WeakMap<LoadedFleet, Scan>>();

/** A stack with an unreadable file is in `fleet.broken` and still counts as declared. */
export const isDeclared = (fleet: LoadedFleet, stack: string): boolean =>
  fleet.stacks.has(stack) || fleet.broken.has(stack);

/** Lists the deployed stacks that the fleet does not declare, by name. */
export function listUndeclaredApplied(store: Store, fleet: LoadedFleet): readonly Applied[] {
  const ofStore = scans.get(store) ?? new WeakMap<LoadedFleet, Scan>();
  const scan = ofStore.get(fleet) ?? { position: 0, stacks: new Set<string>() };
  scans.set(store, ofStore.set(fleet, scan));
  const written = store.appliedSince(scan.position);
  for (const stack of written.stacks) if (!isDeclared(fleet, stack)) scan.stacks.add(stack);
  scan.position = written.position;
  return [...scan.stacks].sort().flatMap((stack) => store.applied(stack) ?? []);
}

/** Also lists the undeclared stacks whose first deploy started but has not succeeded. */
export function listUndeclaredInventory({ store, state }: StoredState, fleet: LoadedFleet): readonly Applied[] {
  const { installing } = state.stack;
  const unfinished = installing.ids().filter((stack) => !isDeclared(fleet, stack) && store.applied(stack) === null);
  return [...listUndeclaredApplied(store, fleet), ...unfinished.flatMap((stack) => installing.get(stack) ?? [])];
}
