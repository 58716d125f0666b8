// Works out the state of each replica of a Swarm service from its tasks and their history.
//
// The cluster's task list is easy to misread. It still shows the tasks of the previous spec before an update has begun,
// and a task on a dead node as `running`. A replica therefore counts only if its task has the service's current
// template and its node is ready.

import { DOCKER_WORDINGS } from '../docker-wordings.ts';
import { START_PERIOD_HINT } from '../status/health.ts';
import { isHostResource } from '../storage/location.ts';
import { hasWording } from '../wording.ts';
import { listConstraints, listEligibleNodes } from './constraints.ts';
import type { ObservedSwarm, SwarmService, SwarmTask, TaskSpec } from './objects.ts';
import { flattenTaskSpec, getMode } from './spec-fields.ts';
import { hasEnded, isLive, isOnDownNode, isOnReadyNode, listTasks } from './stack-objects.ts';
import { classifyVolume } from './volume-placement.ts';

/** A task that ends sooner than this after its creation counts towards a crash loop. */
const SHORT_LIFE_MS = 120_000;
/** After repeated failures, a task must outlive the last one by this much. */
const PROBATION_MS = 5_000;

export interface Replica {
  /**
   * - `outdated`: it has an earlier spec.
   * - `unproven`: it runs, but not yet for longer than the tasks that failed before it.
   * - `abandoned`: it ended or lost its node, and its restart policy starts no other task.
   */
  readonly state: 'running' | 'completed' | 'outdated' | 'starting' | 'unproven' | 'abandoned';
  /** The newest task that is live, or else the newest of all. */
  readonly task: SwarmTask;
  /** The tasks of the current spec that have ended by themselves in a row, newest first. */
  readonly failures: readonly SwarmTask[];
}

/**
 * Serialises a task spec for comparison. The placement is left out, because Swarm keeps a task whose node still
 * satisfies a changed placement. A forced update is left out too, because it changes nothing that git declares.
 */
function describeTemplate(template: TaskSpec): string {
  return JSON.stringify(
    [...flattenTaskSpec(template)].filter(([path]) => !path.startsWith('deploy.placement.')).sort(),
  );
}

export const hasSpecOf = (task: SwarmTask, service: SwarmService): boolean =>
  describeTemplate(task.Spec) === describeTemplate(service.Spec.TaskTemplate);

export const hasFailed = ({ Status }: SwarmTask): boolean => Status.State === 'failed' || Status.State === 'rejected';

export const getLifetimeMs = (task: SwarmTask): number =>
  Date.parse(task.Status.Timestamp) - Date.parse(task.CreatedAt);

/** How long a task must run to show that it does not end as the one before it did. */
export const getProbationMs = (failed: SwarmTask | undefined): number =>
  failed && getLifetimeMs(failed) < SHORT_LIFE_MS ? getLifetimeMs(failed) + PROBATION_MS : 0;

export function listReplicas(swarm: ObservedSwarm, service: SwarmService, nowMs: number): readonly Replica[] {
  const isGlobal = getMode(service.Spec).startsWith('global');
  const iteration = service.JobStatus?.JobIteration.Index;
  const slots = new Map<string | number | undefined, SwarmTask[]>();
  for (const task of listTasks(swarm, service)) {
    if (task.DesiredState === 'remove' || (task.JobIteration && task.JobIteration.Index !== iteration)) continue;
    // A global service owes no task to a node that is down or drained.
    if (isGlobal && !isAvailable(swarm, task)) continue;
    const slot = isGlobal ? task.NodeID : task.Slot;
    slots.getOrInsert(slot, []).push(task);
  }
  const template = describeTemplate(service.Spec.TaskTemplate);
  const isCurrent = (task: SwarmTask): boolean => describeTemplate(task.Spec) === template;
  return [...slots.values()].flatMap((tasks) => assessSlot({ swarm, service, nowMs, isCurrent }, tasks) ?? []);
}

const isAvailable = (swarm: ObservedSwarm, task: SwarmTask): boolean =>
  isOnReadyNode(swarm, task) && swarm.nodes.some(({ ID, Spec }) => ID === task.NodeID && Spec.Availability !== 'drain');

interface SlotContext {
  readonly swarm: ObservedSwarm;
  readonly service: SwarmService;
  readonly nowMs: number;
  readonly isCurrent: (task: SwarmTask) => boolean;
}

/** Returns null for a slot that Swarm has shut down, as after a changed placement. */
function assessSlot({ swarm, service, nowMs, isCurrent }: SlotContext, tasks: readonly SwarmTask[]): Replica | null {
  const { ForceUpdate = 0, RestartPolicy } = service.Spec.TaskTemplate;
  const isOfThisRun = (task: SwarmTask): boolean => isCurrent(task) && (task.Spec.ForceUpdate ?? 0) === ForceUpdate;
  const hasExited = (task: SwarmTask): boolean => hasFailed(task) || task.Status.State === 'complete';
  const live = tasks.filter(isLive);
  const task = live[0] ?? tasks[0];
  if (!task) return null;
  if (live.length === 0 && !hasExited(task))
    return isOfThisRun(task) && isDropped(swarm, service, task) ? { state: 'abandoned', task, failures: [] } : null;
  const ended = tasks.filter(hasEnded);
  const streakEnd = ended.findIndex(
    (old, index) => !hasExited(old) || !isOfThisRun(old) || (index > 0 && getLifetimeMs(old) > SHORT_LIFE_MS),
  );
  const failures = streakEnd === -1 ? ended : ended.slice(0, streakEnd);
  const replica = (state: Replica['state']): Replica => ({ state, task, failures });

  if (!isCurrent(task) || !live.every(isCurrent)) return replica('outdated');
  if (live.length === 0) {
    if (!isOfThisRun(task)) return replica('starting');
    const condition = RestartPolicy?.Condition ?? 'any';
    const isJob = getMode(service.Spec).endsWith('-job');
    if (task.Status.State === 'complete' && (isJob || condition !== 'any'))
      return { state: 'completed', task, failures: [] };
    // Swarm shuts a task down and creates its successor in one transaction. So a task that is shut down without a
    // successor has used up the restart attempts.
    const isLast = Boolean(RestartPolicy?.['MaxAttempts']) && task.DesiredState === 'shutdown';
    return replica(condition === 'none' || isLast ? 'abandoned' : 'starting');
  }
  if (task.Status.State !== 'running' || !isOnReadyNode(swarm, task)) return replica('starting');
  const [last] = failures;
  const isSuspect = failures.length > 1 || service.UpdateStatus?.State === 'paused';
  const probationMs = isSuspect ? getProbationMs(last) : 0;
  const isUnproven = probationMs > 0 && nowMs - Date.parse(task.CreatedAt) < probationMs;
  return replica(isUnproven ? 'unproven' : 'running');
}

/**
 * Whether Swarm has shut the slot's last task down for good. It applies the restart policy to a task whose node is drained
 * or lost as it does to one that crashed, and would have created a successor in the same transaction.
 */
function isDropped(swarm: ObservedSwarm, { Spec }: SwarmService, task: SwarmTask): boolean {
  const { RestartPolicy } = Spec.TaskTemplate;
  const mode = getMode(Spec);
  const isLimited = RestartPolicy?.Condition === 'none' || Boolean(RestartPolicy?.['MaxAttempts']);
  if (!isLimited || mode.endsWith('-job') || task.DesiredState !== 'shutdown') return false;
  // A replica with local data counts as dropped only once its own node is available again, because on another node it
  // would start without that data.
  const hasLocalData = task.Spec.ContainerSpec.Mounts?.some(
    (mount) =>
      !mount.ReadOnly &&
      (mount.Type === 'bind'
        ? !isHostResource(mount.Source ?? '')
        : mount.Type === 'volume' && classifyVolume(mount) === 'local'),
  );
  if (mode === 'replicated' && !hasLocalData) return hasEnded(task) || isOnDownNode(swarm, task);
  const node = listEligibleNodes(swarm.nodes, listConstraints(Spec)).find(({ ID }) => ID === task.NodeID);
  return hasEnded(task) && node?.Spec.Availability === 'active' && isOnReadyNode(swarm, task);
}

const TASK_HINTS = [
  [DOCKER_WORDINGS.unhealthyTask, START_PERIOD_HINT],
  // A node logs why its pull has failed, and then reports only that it lacks the image.
  [
    DOCKER_WORDINGS.noImage,
    "nodes pull with the login that Windlass had at the last update, which for the service is that of `sudo docker login` on the controller's host, and the node's log has the registry's answer",
  ],
] as const;

/** Describes why a task does not run, with the node that reported it. */
export function describeTask(swarm: ObservedSwarm, task: SwarmTask): string {
  const { State, Err } = task.Status;
  const node = swarm.nodes.find(({ ID }) => ID === task.NodeID);
  const place = task.NodeID ? ` on node ${node?.Description?.Hostname ?? task.NodeID}` : '';
  if (!hasEnded(task) && task.NodeID && !isOnReadyNode(swarm, task))
    return `a task is${place}, which is ${node?.Status.State ?? 'no longer in the cluster'}`;
  const event =
    { complete: 'exited with code 0', failed: 'failed', rejected: 'was rejected', shutdown: 'was shut down' }[State] ??
    `is ${State}`;
  const hint = TASK_HINTS.find(([wordings]) => hasWording(wordings, Err ?? ''))?.[1];
  return `a task ${event}${place}${Err ? `: ${Err}` : ''}${hint ? `; ${hint}` : ''}`;
}
