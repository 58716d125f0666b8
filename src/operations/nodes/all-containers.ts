// Gives a check the containers of all projects, when it has found that it needs them.
import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Dependencies } from '../dependencies.ts';

/** Makes no call if the observation has them. `deps` are those of its node. */
export async function observeAllContainers(
  { engine }: Pick<Dependencies, 'engine'>,
  index: ObservedIndex,
): Promise<ObservedIndex> {
  return index.observed.onlyProjects ? indexObserved(await engine.observe({ inspect: 'known' })) : index;
}
