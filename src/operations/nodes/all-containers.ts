// Widens an observation of a few Compose projects to all containers of the node, for the checks that need them all.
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
