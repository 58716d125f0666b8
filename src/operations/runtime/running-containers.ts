// Finds the running containers of a service, on whichever nodes they are.
import type { Desired } from '../../core/state/desired.ts';
import { getServiceKey, listLiveTasks, listStackServices } from '../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../context.ts';
import { observeProjectContainers } from './project-containers.ts';
import { findNodeContext } from './swarm/cluster-nodes.ts';

export interface RunningContainer {
  readonly id: string;
  /** Only on Swarm. */
  readonly taskId?: string;
  /**
   * Returns the context of the container's node. If that node is unknown or unreachable, the error starts with "Swarm
   * node HOST SUBJECT", where `subject` is a phrase such as "runs service web".
   */
  findContext(subject: string): Promise<OperationContext>;
}

export async function listRunningContainers(
  ctx: OperationContext,
  { project, swarm: isSwarm }: Pick<Desired, 'project' | 'swarm'>,
  name: string,
  signal: AbortSignal,
): Promise<readonly RunningContainer[]> {
  if (!isSwarm)
    return (await observeProjectContainers(ctx, project))
      .filter(({ service, state, oneOff }) => service === name && state === 'running' && !oneOff)
      .map(({ id }) => ({ id, findContext: async () => ctx }));
  const swarm = await ctx.deps.swarm.observe(signal);
  return listStackServices(swarm, project)
    .filter((service) => getServiceKey(service, project) === name)
    .flatMap((service) => listLiveTasks(swarm, service))
    .flatMap(({ ID: taskId, Status, NodeID = '' }): RunningContainer | [] => {
      const id = Status.State === 'running' && Status.ContainerStatus?.ContainerID;
      return id ? { id, taskId, findContext: (subject) => findNodeContext(ctx, swarm, NodeID, signal, subject) } : [];
    });
}
