// A stack that runs on several nodes has one "copy" on each. This file gives the order in which the copies take a new
// revision, for both the controller and `apply`.
import type { Dependency } from '../../core/plan/dependencies.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Dependencies } from '../dependencies.ts';
import { isRolledBack } from './wanted-version.ts';

/**
 * Lists the stack's copies on other nodes that must be deployed before the copy `name`, first to last. `isInactive`
 * selects those that are held or unreachable. They delay no other copy, unless the new revision may have broken them.
 */
export function listEarlierCopies(
  deps: Pick<Dependencies, 'store' | 'state'>,
  fleet: LoadedFleet,
  name: string,
  isInactive: (copy: string) => boolean,
): readonly Dependency[] {
  const copies = fleet.copies?.get(name) ?? [];
  const hasFailed = (copy: string): boolean =>
    fleet.broken.has(copy) || deps.store.attempt(copy) !== null || isRolledBack(deps, copy);
  return copies
    .slice(0, Math.max(0, copies.indexOf(name)))
    .filter((copy) => !isInactive(copy) || hasFailed(copy))
    .map((stack) => ({ stack, kind: 'earlier-copy' }));
}
