// Selects the services and tasks of a stack from an observed cluster.
import { NAMESPACE_LABEL, type ObservedSwarm, type SwarmService, type SwarmTask } from './objects.ts';

export const listStackServices = (swarm: ObservedSwarm, project: string): readonly SwarmService[] =>
  swarm.services.filter(({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL] === project);

/** Returns the service's name in the Compose file. */
export const getServiceKey = ({ Spec: { Name } }: SwarmService, project: string): string =>
  Name.startsWith(`${project}_`) ? Name.slice(project.length + 1) : Name;

export const findService = (swarm: ObservedSwarm, project: string, key: string): SwarmService | undefined =>
  listStackServices(swarm, project).find(({ Spec }) => Spec.Name === `${project}_${key}`);

const ENDED_STATES: ReadonlySet<string> = new Set(['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned']);

export const hasEnded = (task: SwarmTask): boolean => ENDED_STATES.has(task.Status.State);

/** Whether Swarm runs the task or is about to. The desired state of a job's task is `complete`. */
export const isLive = (task: SwarmTask): boolean =>
  !hasEnded(task) && ['ready', 'running', 'complete'].includes(task.DesiredState);

/** A node that is down reports nothing, so its tasks keep the state `running`. */
export const isOnReadyNode = (swarm: ObservedSwarm, task: SwarmTask): boolean =>
  swarm.nodes.some(({ ID, Status }) => ID === task.NodeID && Status.State === 'ready');

/** Whether the task's node is down. The task's state is then only the last one that the node reported. */
export const isOnDownNode = ({ nodes }: ObservedSwarm, task: SwarmTask): boolean =>
  nodes.some(({ ID, Status }) => ID === task.NodeID && Status.State === 'down');

/** Whether the task has a container or may get one, also on a node that is down or has yet to reconnect. */
export const mayRun = ({ nodes }: ObservedSwarm, task: SwarmTask): boolean =>
  task.NodeID ? !hasEnded(task) && nodes.some(({ ID }) => ID === task.NodeID) : isLive(task);

/** Lists the service's tasks, newest first. */
export const listTasks = (swarm: ObservedSwarm, service: Pick<SwarmService, 'ID'>): readonly SwarmTask[] =>
  swarm.tasks
    .filter(({ ServiceID }) => ServiceID === service.ID)
    .reverse()
    .sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt));

export const listLiveTasks = (swarm: ObservedSwarm, service: Pick<SwarmService, 'ID'>): readonly SwarmTask[] =>
  listTasks(swarm, service).filter(isLive);

/** Lists the tasks of the stack's removed services whose containers have yet to stop. */
export function listStoppingTasks(swarm: ObservedSwarm, project: string): readonly SwarmTask[] {
  const services = new Set(swarm.services.map(({ ID }) => ID));
  return swarm.tasks.filter(
    (task) =>
      !services.has(task.ServiceID) &&
      task.Spec.ContainerSpec?.Labels?.[NAMESPACE_LABEL] === project &&
      mayRun(swarm, task) &&
      !isOnDownNode(swarm, task),
  );
}
