// Swarm's orchestrator and scheduler for one simulated service: tasks, restarts, rolling updates, rollbacks and jobs.
import { isDeepStrictEqual } from 'node:util';
import { NAMESPACE_LABEL, type SwarmNode, type SwarmService, type SwarmTask } from '../../src/core/swarm/objects.ts';
import { type Behaviour, readScript } from './docker/behaviour.ts';
import type { SimSwarm } from './swarm.ts';

export type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };
export type SimService = Mutable<SwarmService>;
export type SimTask = Mutable<SwarmTask>;

interface UpdateConfig {
  readonly Parallelism?: number;
  readonly Monitor?: number;
  readonly FailureAction?: string;
}

const START_MS = 200;
const DEFAULT_DELAY_NS = 5e9;
const TASK_HISTORY = 5;

export const isTaskLive = ({ Status }: SwarmTask): boolean => ['pending', 'starting', 'running'].includes(Status.State);
const hasFailed = ({ Status }: SwarmTask): boolean => Status.State === 'failed' || Status.State === 'rejected';
const getChangedAtMs = (task: SwarmTask): number => Date.parse(task.Status.Timestamp);
export const isJob = ({ Spec }: SwarmService): boolean => Boolean(Spec.Mode?.ReplicatedJob ?? Spec.Mode?.GlobalJob);

export function getTaskCommand({ Spec: { ContainerSpec } }: SwarmTask): readonly string[] {
  return [ContainerSpec['Command'], ContainerSpec['Args']].flatMap((words) => (words as string[] | undefined) ?? []);
}

function matchesConstraints(node: SwarmNode, { Spec }: SwarmService): boolean {
  return (Spec.TaskTemplate.Placement?.Constraints ?? []).every((constraint) => {
    const [, key = '', operator, value] = /^\s*(\S+?)\s*(==|!=)\s*(.*?)\s*$/.exec(constraint) ?? [];
    const facts: Record<string, string | undefined> = {
      'node.id': node.ID,
      'node.hostname': node.Description?.Hostname,
      'node.role': node.Spec.Role,
      'node.platform.os': node.Description?.Platform?.OS,
      'node.platform.arch': node.Description?.Platform?.Architecture,
    };
    const actual = facts[key] ?? node.Spec.Labels?.[key.replace(/^node\.labels\./, '')];
    return (actual === value) === (operator === '==');
  });
}

const isSchedulable = (node: SwarmNode): boolean =>
  node.Status.State === 'ready' && node.Spec.Availability === 'active';

/** A slot is a replica's number, or a node's ID in the global modes. */
export function listSlots(swarm: SimSwarm, service: SwarmService): readonly (number | string)[] {
  const { Mode } = service.Spec;
  if (Mode?.Global ?? Mode?.GlobalJob)
    return swarm.nodes.filter((node) => isSchedulable(node) && matchesConstraints(node, service)).map(({ ID }) => ID);
  const count = Mode?.ReplicatedJob?.TotalCompletions ?? Mode?.Replicated?.Replicas ?? 1;
  return Array.from({ length: count }, (_, index) => index + 1);
}

/** Advances the service to the instant `nowMs`. */
export function stepService(swarm: SimSwarm, service: SimService, nowMs: number): void {
  const timestamp = new Date(nowMs).toISOString();
  const listTasks = (): SimTask[] => swarm.tasks.filter(({ ServiceID }) => ServiceID === service.ID);
  const getSlot = (task: SwarmTask) => task.Slot ?? task.NodeID ?? '';
  const findLatest = (slot: number | string) => listTasks().findLast((task) => getSlot(task) === slot);
  const isCurrent = (task: SwarmTask): boolean =>
    (isDeepStrictEqual(task.Spec, service.Spec.TaskTemplate) || differsOnlyInPlacement(task)) &&
    task.JobIteration?.Index === service.JobStatus?.JobIteration.Index;

  /** Swarm keeps such a task if its node meets the new constraints. */
  function differsOnlyInPlacement({ Spec, NodeID }: SwarmTask): boolean {
    const node = swarm.nodes.find(({ ID }) => ID === NodeID);
    const isSame = isDeepStrictEqual({ ...Spec, Placement: {} }, { ...service.Spec.TaskTemplate, Placement: {} });
    return isSame && node !== undefined && matchesConstraints(node, service);
  }

  function setState(task: SimTask, State: string, more: Partial<SwarmTask['Status']> = {}): void {
    const { ContainerStatus } = task.Status;
    task.Status = { State, Timestamp: timestamp, ...(ContainerStatus ? { ContainerStatus } : {}), ...more };
    if (!isTaskLive(task) && !(isJob(service) && State === 'complete')) task.DesiredState = 'shutdown';
  }

  function addTask(slot: number | string): void {
    const history = listTasks().filter((task) => getSlot(task) === slot);
    if (history.length >= TASK_HISTORY) swarm.tasks = swarm.tasks.filter((task) => task !== history[0]);
    swarm.tasks.push({
      ID: swarm.createId(),
      ServiceID: service.ID,
      ...(typeof slot === 'number' ? { Slot: slot } : { NodeID: slot }),
      ...(service.JobStatus ? { JobIteration: service.JobStatus.JobIteration } : {}),
      CreatedAt: timestamp,
      Spec: service.Spec.TaskTemplate,
      DesiredState: isJob(service) ? 'complete' : 'running',
      Status: { State: 'pending', Timestamp: timestamp },
    });
  }

  function getBehaviour(task: SwarmTask): Behaviour {
    const image = task.Spec.ContainerSpec.Image.replace(/@.*/, '');
    const namespace = service.Spec.Labels?.[NAMESPACE_LABEL] ?? '';
    const { behaviours } = swarm.world.engine;
    const set =
      behaviours.get(`${namespace}/${service.Spec.Name.slice(namespace.length + 1)}`) ?? behaviours.get(image);
    if (set) return set;
    if (!swarm.hasImage(task.Spec.ContainerSpec.Image)) return { kind: 'refuse', message: `No such image: ${image}` };
    const { end } = readScript(getTaskCommand(task));
    return end ? { kind: 'exit', code: end.code, afterMs: end.atMs } : { kind: 'serve', readyMs: 0 };
  }

  function schedule(task: SimTask): void {
    const countLoad = ({ ID }: SwarmNode) =>
      listTasks().filter((other) => other.NodeID === ID && isTaskLive(other)).length;
    const [node] = swarm.nodes
      .filter(
        (node) => isSchedulable(node) && matchesConstraints(node, service) && (task.NodeID ?? node.ID) === node.ID,
      )
      .sort((left, right) => countLoad(left) - countLoad(right));
    if (node) {
      task.NodeID = node.ID;
      setState(task, 'starting');
    } else {
      const Err = `no suitable node (scheduling constraints not satisfied on ${swarm.nodes.length} nodes)`;
      task.Status = { ...task.Status, Message: 'pending task scheduling', Err };
    }
  }

  function stepTask(task: SimTask): void {
    if (!isTaskLive(task) || (task.DesiredState === 'shutdown' && !isNodeReady(task))) return;
    const node = swarm.nodes.find(({ ID }) => ID === task.NodeID);
    if (task.Status.State === 'pending') schedule(task);
    // A task on a dead node keeps its last reported state.
    else if (!isNodeReady(task)) task.DesiredState = 'shutdown';
    else if (task.DesiredState === 'shutdown' || node?.Spec.Availability === 'drain') setState(task, 'shutdown');
    else runTask(task);
  }

  function runTask(task: SimTask): void {
    const behaviour = swarm.taskBehaviours.get(task) ?? getBehaviour(task);
    swarm.taskBehaviours.set(task, behaviour);
    const ageMs = nowMs - getChangedAtMs(task);
    const ContainerID = task.ID.padEnd(64, '0');
    const exit = (ExitCode: number, detail = '') =>
      setState(task, ExitCode === 0 ? 'complete' : 'failed', {
        ContainerStatus: { ContainerID, ExitCode },
        ...(ExitCode === 0 ? {} : { Err: `task: non-zero exit (${ExitCode})${detail}` }),
      });
    if (behaviour.kind === 'refuse') setState(task, 'rejected', { Err: behaviour.message });
    else if (behaviour.kind === 'unhealthy') {
      if (ageMs >= (behaviour.afterMs ?? 500)) exit(137, ': dockerexec: unhealthy container');
    } else if (task.Status.State === 'starting') {
      if (ageMs >= START_MS + (behaviour.kind === 'serve' ? (behaviour.readyMs ?? 0) : 0))
        setState(task, 'running', { Message: 'started', ContainerStatus: { ContainerID, ExitCode: 0 } });
    } else if (behaviour.kind === 'exit' && ageMs >= (behaviour.afterMs ?? 100)) exit(behaviour.code);
  }

  function isNodeReady(task: SwarmTask): boolean {
    return swarm.nodes.some(({ ID, Status }) => ID === task.NodeID && Status.State === 'ready');
  }

  function mayRestart(task: SwarmTask): boolean {
    const wasShutDown = task.Status.State === 'shutdown' || isTaskLive(task);
    if (wasShutDown && (isJob(service) || !isCurrent(task))) return true;
    const policy = service.Spec.TaskTemplate.RestartPolicy;
    const condition = policy?.Condition ?? 'any';
    if (condition === 'none' || (task.Status.State === 'complete' && (condition === 'on-failure' || isJob(service))))
      return false;
    const attempts = listTasks().filter((other) => getSlot(other) === getSlot(task) && isCurrent(other)).length;
    const maxAttempts = Number(policy?.['MaxAttempts'] ?? 0);
    if (maxAttempts > 0 && attempts > maxAttempts) return false;
    return wasShutDown || nowMs - getChangedAtMs(task) >= Number(policy?.['Delay'] ?? DEFAULT_DELAY_NS) / 1e6;
  }

  function setUpdateState(
    State: NonNullable<NonNullable<SwarmService['UpdateStatus']>['State']>,
    Message: string,
  ): void {
    const isStart = State === 'updating' || State === 'rollback_started';
    service.UpdateStatus = { State, Message, StartedAt: isStart ? timestamp : (service.UpdateStatus?.StartedAt ?? '') };
    swarm.touch(service, nowMs);
  }

  function stepUpdate(): void {
    const latest = slots.flatMap((slot) => findLatest(slot) ?? []);
    const outdated = latest.filter((task) => !isCurrent(task));
    if (!service.UpdateStatus && outdated.length > 0) setUpdateState('updating', 'update in progress');
    const state = service.UpdateStatus?.State;
    if (state !== 'updating' && state !== 'rollback_started') return;
    const isRollback = state === 'rollback_started';
    const config = (service.Spec[isRollback ? 'RollbackConfig' : 'UpdateConfig'] ?? {}) as UpdateConfig;
    const startedAtMs = Date.parse(service.UpdateStatus?.StartedAt ?? '');
    const fresh = listTasks().filter((task) => isCurrent(task) && Date.parse(task.CreatedAt) >= startedAtMs);
    const failed = fresh.find((task) => hasFailed(task) || task.Status.State === 'complete');
    if (failed && config.FailureAction !== 'continue') {
      const cause = `due to failure or early termination of task ${failed.ID}`;
      if (isRollback) setUpdateState('rollback_paused', `rollback paused ${cause}`);
      else if (config.FailureAction !== 'rollback' || !service.PreviousSpec)
        setUpdateState('paused', `update paused ${cause}`);
      else {
        service.Spec = service.PreviousSpec;
        delete service.PreviousSpec;
        setUpdateState('rollback_started', `update rolled back ${cause}`);
      }
      return;
    }
    if (!failed && fresh.some((task) => task.Status.State === 'pending' || task.Status.State === 'starting')) return;
    for (const task of outdated.slice(0, (config.Parallelism ?? 1) || outdated.length)) replace(task);
    const monitorMs = (config.Monitor || DEFAULT_DELAY_NS) / 1e6;
    if (outdated.length === 0 && (failed || fresh.every((task) => nowMs - getChangedAtMs(task) >= monitorMs)))
      setUpdateState(
        isRollback ? 'rollback_completed' : 'completed',
        `${isRollback ? 'rollback' : 'update'} completed`,
      );
  }

  function replace(task: SimTask): void {
    if (isTaskLive(task)) setState(task, 'shutdown');
    addTask(getSlot(task));
  }

  const slots = listSlots(swarm, service);
  swarm.tasks = swarm.tasks.filter((task) => task.ServiceID !== service.ID || slots.includes(getSlot(task)));
  for (const task of listTasks()) stepTask(task);
  if (!isJob(service)) stepUpdate();
  for (const slot of slots) {
    const latest = findLatest(slot);
    if (latest && isJob(service) && !isCurrent(latest)) replace(latest);
    else if (!latest || (latest.DesiredState === 'shutdown' && mayRestart(latest))) addTask(slot);
  }
}
