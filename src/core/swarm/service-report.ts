// Describes a stack's services and tasks for the operator. A report contains no specs, which may hold secrets.
import { NAMESPACE_LABEL, type ObservedSwarm, type SwarmService, type SwarmTask } from './objects.ts';
import { getMode } from './spec-fields.ts';
import { getServiceKey, hasEnded, isOnReadyNode, listStackServices } from './stack-objects.ts';

export interface TaskReport {
  readonly id: string;
  /** The name of its container, such as `shop_web.1.TASK`. */
  readonly name: string;
  /** The host name of its Swarm node. Null while it is not scheduled. */
  readonly node: string | null;
  readonly state: string;
  readonly desiredState: string;
  /** Why it is pending, was rejected or has failed. */
  readonly error: string | null;
}

export interface ServiceReport {
  /** The name in the Compose file. */
  readonly service: string;
  /** The name in the cluster. */
  readonly name: string;
  readonly image: string;
  readonly mode: 'replicated' | 'global' | 'replicated-job' | 'global-job';
  readonly running: number;
  readonly desired: number;
  /** The current tasks, and the last failure of each one that does not run. */
  readonly tasks: readonly TaskReport[];
}

export const getNamespace = ({ Spec }: SwarmService): string => Spec.Labels?.[NAMESPACE_LABEL] ?? '';

/** Sorted by name. */
export const listServices = (swarm: ObservedSwarm | undefined, project: string): readonly SwarmService[] =>
  (swarm ? listStackServices(swarm, project) : []).toSorted((a, b) => (a.Spec.Name < b.Spec.Name ? -1 : 1));

/** Lists the tasks by slot, and the oldest of a slot first. */
export const listTasksBySlot = (swarm: ObservedSwarm, { ID }: SwarmService): readonly SwarmTask[] =>
  swarm.tasks
    .filter(({ ServiceID }) => ServiceID === ID)
    .sort((a, b) => (a.Slot ?? 0) - (b.Slot ?? 0) || Date.parse(a.CreatedAt) - Date.parse(b.CreatedAt));

/** The task of a lost node keeps its last reported state, which is usually `running`. */
export const isOnLostNode = (swarm: ObservedSwarm, task: SwarmTask): boolean =>
  Boolean(task.NodeID) && !isOnReadyNode(swarm, task);

/** Lists the tasks that run or are about to, including those that are being stopped. */
export const listActiveTasks = (swarm: ObservedSwarm, service: SwarmService): readonly SwarmTask[] =>
  listTasksBySlot(swarm, service).filter(
    (task) => !hasEnded(task) && !isOnLostNode(swarm, task) && (Boolean(task.NodeID) || isWanted(task)),
  );

const isWanted = ({ DesiredState }: SwarmTask): boolean => DesiredState !== 'shutdown' && DesiredState !== 'remove';

export const getSlot = ({ Slot, NodeID }: SwarmTask): string => String(Slot || (NodeID ?? ''));

export const getTaskName = ({ Spec }: SwarmService, task: SwarmTask): string =>
  `${Spec.Name}.${getSlot(task)}.${task.ID}`;

export const getHostname = ({ nodes }: ObservedSwarm, id = ''): string =>
  nodes.find(({ ID }) => ID === id)?.Description?.Hostname ?? id;

export function reportService(swarm: ObservedSwarm, service: SwarmService): ServiceReport {
  const tasks = listTasksBySlot(swarm, service);
  const isRunning = (task: SwarmTask): boolean =>
    task.Status.State === 'running' && isWanted(task) && !isOnLostNode(swarm, task);
  const mode = getMode(service.Spec);
  const wanted = tasks.filter((task) => isWanted(task) && !hasEnded(task));
  const desired = service.Spec.Mode?.Replicated?.Replicas ?? wanted.length;
  const shown = [...Map.groupBy(tasks, getSlot).values()].flatMap((slot) => {
    const current = slot.filter(isWanted);
    const last = slot.findLast((task) => !isWanted(task));
    const isExplanation = last && (last.Status.Err || (current.length === 0 && last.Status.State === 'complete'));
    return isExplanation && !current.some(isRunning) ? [last, ...current] : current;
  });
  return {
    service: getServiceKey(service, getNamespace(service)),
    name: service.Spec.Name,
    image: service.Spec.TaskTemplate.ContainerSpec.Image,
    mode,
    running: tasks.filter(isRunning).length,
    desired,
    tasks: shown.map((task) => ({
      id: task.ID,
      name: getTaskName(service, task),
      node: task.NodeID ? getHostname(swarm, task.NodeID) : null,
      state: task.Status.State,
      desiredState: task.DesiredState,
      error: task.Status.Err || (!hasEnded(task) && isOnLostNode(swarm, task) ? 'its node is down' : null),
    })),
  };
}
