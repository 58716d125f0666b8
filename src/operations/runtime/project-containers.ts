// Reads the current containers of a Compose project from the engine.
import { isServiceContainer, listProjectContainers } from '../../core/diff/containers.ts';
import { selectOwnContainers } from '../../core/diff/observed-index.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { OperationContext } from '../context.ts';

/** Takes one call, where a whole observation also lists the other containers, the networks, volumes and images. */
export async function observeProjectContainers(
  { observer, deps }: OperationContext,
  project: string,
  inspect: 'known' | 'all' = 'known',
): Promise<readonly ObservedContainer[]> {
  // Work on a Swarm stack must go on while the node's own engine is down, which only the observer allows for.
  if (observer.usesSwarm())
    return listProjectContainers(await observer.observe(inspect === 'all' ? [project] : inspect), project);
  const labelled = await deps.engine.observeProject(project, undefined, inspect);
  return selectOwnContainers(labelled, project).filter(isServiceContainer);
}
