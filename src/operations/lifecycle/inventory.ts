// The inventory of stacks that may have resources on the engine.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Store } from '../../ports/store.ts';

const installingKey = (stack: string): string => `installing/${stack}`;

/** Records the start of a first deploy, so that the stack can be pruned even if that deploy never succeeds. */
export const markInstalling = (store: Store, applied: Applied): void =>
  store.putValue(installingKey(applied.stack), { ...applied, hooks: '' });

export const clearInstalling = (store: Store, stack: string): void => store.deleteValue(installingKey(stack));

/** Lists the deployed stacks, and those whose first deploy started but has not succeeded. */
export function listInventory(store: Store): readonly Applied[] {
  const applied = store.allApplied();
  const installing = [...store.values('installing/').values()] as readonly Applied[];
  return [...applied, ...installing.filter((record) => !applied.some((other) => other.stack === record.stack))];
}

/** Whether the stack may have resources on the engine: it was deployed, or its first deploy has started. */
export const isInInventory = (store: Store, stack: string): boolean =>
  listInventory(store).some((record) => record.stack === stack);

/**
 * Lists the stacks that are no longer declared. A stack with an unreadable file is in `fleet.broken` and still counts
 * as declared.
 */
export const listUndeclared = (fleet: LoadedFleet, applied: readonly Applied[]): readonly Applied[] =>
  applied.filter((record) => !fleet.stacks.has(record.stack) && !fleet.broken.has(record.stack));
