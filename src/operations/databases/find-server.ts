// Finds the running container of a declared database, on whichever node it is.
import type { Database } from '../../core/databases/recipe.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { getServiceKey, listLiveTasks, listStackServices } from '../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../context.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { findNodeContext } from '../runtime/swarm/cluster-nodes.ts';
import { DatabaseServer } from './server.ts';

export interface LocatedServer {
  readonly server: DatabaseServer;
  /** The context of the node on which it runs. */
  readonly ctx: OperationContext;
}

/** Returns null unless exactly one container of the service runs. */
export const findServer = async (...input: Parameters<typeof locateServer>): Promise<DatabaseServer | null> =>
  (await locateServer(...input))?.server ?? null;

/** Like `findServer`, with the server's node. */
export async function locateServer(
  ctx: OperationContext,
  { project, swarm: isSwarm }: Desired,
  database: Database,
  signal: AbortSignal,
): Promise<LocatedServer | null> {
  if (!isSwarm) {
    const [container, other] = (await observeProjectContainers(ctx, project)).filter(
      ({ service, state, oneOff }) => service === database.service && state === 'running' && !oneOff,
    );
    return container && !other ? { server: new DatabaseServer(ctx.deps, container.id, database, signal), ctx } : null;
  }
  const swarm = await ctx.deps.swarm.observe(signal);
  const [task, other] = listStackServices(swarm, project)
    .filter((service) => getServiceKey(service, project) === database.service)
    .flatMap((service) => listLiveTasks(swarm, service))
    .filter(({ Status }) => Status.State === 'running');
  const id = task?.Status.ContainerStatus?.ContainerID;
  if (!task || !id || other) return null;
  const node = await findNodeContext(ctx, swarm, task.NodeID ?? '', signal, `runs database ${database.service}`);
  return { server: new DatabaseServer(node.deps, id, database, signal), ctx: node };
}

/** Finds the container of a Swarm task too, which belongs to no Compose project. */
export async function observeServer(
  { deps, containerId }: DatabaseServer,
  signal: AbortSignal,
): Promise<ObservedContainer | undefined> {
  const { containers } = await deps.engine.observe({ inspect: 'known', signal });
  return containers.find(({ id }) => id === containerId);
}
