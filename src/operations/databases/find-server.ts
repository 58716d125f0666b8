// Finds the running container of a declared database, on whichever node it is.
import type { Database } from '../../core/databases/recipe.ts';
import type { Desired } from '../../core/state/desired.ts';
import { getServiceKey, listLiveTasks, listStackServices } from '../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../context.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { findNodeContext } from '../runtime/swarm/cluster-nodes.ts';
import { DatabaseServer } from './server.ts';

/** Returns null unless exactly one container of the service runs. */
export async function findServer(
  ctx: OperationContext,
  { project, swarm: isSwarm }: Desired,
  database: Database,
  signal: AbortSignal,
): Promise<DatabaseServer | null> {
  if (!isSwarm) {
    const [container, other] = (await observeProjectContainers(ctx, project)).filter(
      ({ service, state, oneOff }) => service === database.service && state === 'running' && !oneOff,
    );
    return container && !other ? new DatabaseServer(ctx.deps, container.id, database, signal) : null;
  }
  const swarm = await ctx.deps.swarm.observe(signal);
  const [task, other] = listStackServices(swarm, project)
    .filter((service) => getServiceKey(service, project) === database.service)
    .flatMap((service) => listLiveTasks(swarm, service))
    .filter(({ Status }) => Status.State === 'running');
  const id = task?.Status.ContainerStatus?.ContainerID;
  if (!task || !id || other) return null;
  const node = await findNodeContext(ctx, swarm, task.NodeID ?? '', signal, `runs database ${database.service}`);
  return new DatabaseServer(node.deps, id, database, signal);
}
