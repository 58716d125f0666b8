// Lists the stacks that the state has and a fleet does not declare. Every reconcile asks, so this must not read all stacks.
import type { LoadedFleet } from '../core/spec/loaded.ts';
import type { Applied } from '../core/state/applied.ts';
import type { Store, WrittenStacks } from '../ports/store.ts';
import type { StoredState } from './inventory.ts';

/** The undeclared stacks among the records up to `position`. Some may have been deleted since. */
interface Scan {
  position: number;
  readonly stacks: Set<string>;
}

const scans = new WeakMap<Store, WeakMap<LoadedFleet, { readonly applied: Scan; readonly attempts: Scan }>>();

/** A stack with an unreadable file is in `fleet.broken` and still counts as declared. */
export const isDeclared = (fleet: LoadedFleet, stack: string): boolean =>
  fleet.stacks.has(stack) || fleet.broken.has(stack);

function scanUndeclared(
  store: Store,
  fleet: LoadedFleet,
  table: 'applied' | 'attempts',
  listWritten: (position: number) => WrittenStacks,
): readonly string[] {
  const ofStore = scans.get(store) ?? new WeakMap();
  const ofFleet = ofStore.get(fleet) ?? { applied: startScan(), attempts: startScan() };
  scans.set(store, ofStore.set(fleet, ofFleet));
  const scan: Scan = ofFleet[table];
  const written = listWritten(scan.position);
  for (const stack of written.stacks) if (!isDeclared(fleet, stack)) scan.stacks.add(stack);
  scan.position = written.position;
  return [...scan.stacks].sort();
}

const startScan = (): Scan => ({ position: 0, stacks: new Set() });

/** Lists the deployed stacks that the fleet does not declare, by name. */
export const listUndeclaredApplied = (store: Store, fleet: LoadedFleet): readonly Applied[] =>
  scanUndeclared(store, fleet, 'applied', (position) => store.appliedSince(position)).flatMap(
    (stack) => store.applied(stack) ?? [],
  );

/** Also lists the undeclared stacks whose first deploy started but has not succeeded. */
export function listUndeclaredInventory({ store, state }: StoredState, fleet: LoadedFleet): readonly Applied[] {
  const { installing } = state.stack;
  // A first deploy writes its attempt right after its `installing` record, so only one that crashed in between has no
  // attempt. The first scan therefore reads those records too.
  const started = scanUndeclared(store, fleet, 'attempts', (position) => {
    const written = store.attemptsSince(position);
    return position === 0 ? { ...written, stacks: [...written.stacks, ...installing.ids()] } : written;
  });
  const unfinished = started.filter((stack) => store.applied(stack) === null);
  return [...listUndeclaredApplied(store, fleet), ...unfinished.flatMap((stack) => installing.get(stack) ?? [])];
}
