// Lists the containers of a stack, and for the running ones also the engine that runs each.
import { listProjectContainers, RUNNING } from '../../core/diff/containers.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { getServiceKey, listStackServices } from '../../core/swarm/stack-objects.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import type { OperationContext } from '../context.ts';
import { listClusterEngines } from '../runtime/swarm/cluster-nodes.ts';

export const isActiveContainer = ({ state }: ObservedContainer): boolean => RUNNING.has(state);

export const observeStack = async (ctx: OperationContext, stack: string): Promise<readonly ObservedContainer[]> =>
  listProjectContainers(await ctx.forStack(stack).observer.observe([getProjectName(stack)]), getProjectName(stack));

export interface RunningContainer {
  readonly service: string;
  readonly id: string;
  /** False while its health check has not passed. */
  readonly isReady: boolean;
  /** Null on a Swarm node that cannot be reached. */
  readonly engine: ContainerEngine | null;
}

export async function listRunningContainers(
  ctx: OperationContext,
  project: string,
  isSwarm: boolean,
  signal: AbortSignal,
): Promise<readonly RunningContainer[]> {
  const { engine } = ctx.deps;
  if (!isSwarm)
    return (await engine.observeProject(project, signal))
      .filter(({ state, oneOff }) => state === 'running' && !oneOff)
      .map(({ service, id, health }) => ({ service, id, isReady: health === 'none' || health === 'healthy', engine }));
  const swarm = await ctx.deps.swarm.observe(signal);
  const tasks = listStackServices(swarm, project).flatMap((service) =>
    swarm.tasks
      .filter((task) => task.ServiceID === service.ID && task.DesiredState === 'running')
      // A task is `starting` until its container is healthy, and its server may take writes before that.
      .filter(({ Status }) => Status.State === 'running' || Status.State === 'starting')
      .map(({ NodeID = '', Status }) => ({
        service: getServiceKey(service, project),
        id: Status.ContainerStatus?.ContainerID ?? '',
        isReady: Status.State === 'running',
        node: NodeID,
      })),
  );
  const nodes = tasks.map(({ node }) => node);
  const { contexts } = await listClusterEngines(ctx, swarm, signal, nodes);
  return tasks.map(({ node, ...task }) => ({ ...task, engine: contexts.get(node)?.deps.engine ?? null }));
}
