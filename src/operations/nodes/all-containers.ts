// Widens an observation of a few Compose projects to all containers of the node, for the checks that need them all.
//
// A deploy observes several times, and lists only its own project because listing is slow. It needs all containers
// wherever another one matters: that container may hold a port or name that the stack does not hold yet, use a network
// or storage that the stack changes, or replace a path of a confined stack with a link. Docker's filters could narrow
// those lists, but the `volume` filter misses a mount of a parent folder, and each filter would be one more rule that
// has to agree with its check.
import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Returns `index` if it covers all projects, and otherwise observes the engine. `deps` must belong to the same node.
 */
export async function observeAllContainers(
  { engine }: Pick<Dependencies, 'engine'>,
  index: ObservedIndex,
): Promise<ObservedIndex> {
  return index.observed.onlyProjects ? indexObserved(await engine.observe({ inspect: 'known' })) : index;
}
