// Finds the running container of a declared database, on whichever node it is.

import type { Database } from '../../core/databases/recipes.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { OperationContext } from '../context.ts';
import { listRunningContainers } from '../runtime/running-containers.ts';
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
  desired: Desired,
  database: Database,
  signal: AbortSignal,
): Promise<LocatedServer | null> {
  const [container, other] = await listRunningContainers(ctx, desired, database.service, signal);
  if (!container || other) return null;
  const node = await container.findContext(`runs database ${database.service}`);
  return { server: new DatabaseServer(node.deps, container.id, database, signal), ctx: node };
}

/**
 * Finds the server's container among all of the engine's, because that of a Swarm task belongs to no Compose project.
 */
export async function observeServer(
  { deps, containerId }: DatabaseServer,
  signal: AbortSignal,
): Promise<ObservedContainer | undefined> {
  const { containers } = await deps.engine.observe({ inspect: 'known', signal });
  return containers.find(({ id }) => id === containerId);
}
