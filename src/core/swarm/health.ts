// Assesses a Swarm stack's health from the update status and the tasks of its services.

import type { DiffInput } from '../diff/context.ts';
import { DOCKER_WORDINGS } from '../docker-wordings.ts';
import type { Role, SentUpdate } from '../state/applied.ts';
import type { Health, HealthProblem } from '../status/health.ts';
import { hasWording } from '../wording.ts';
import { describeHalt, isPaused, isRolledBack } from './halted-updates.ts';
import type { ObservedSwarm, SwarmService, SwarmTask } from './objects.ts';
import { describeTask, hasSpecOf, listReplicas, type Replica } from './replicas.ts';
import { isScheduledJob } from './scheduled-jobs.ts';
import { getMode, getReplicas } from './spec-fields.ts';
import { findService } from './stack-objects.ts';

/**
 * This many failures in a row count as a crash loop. Fewer are tolerated, because Swarm starts all services at once, so
 * a server may well fail before its database is up.
 */
const CRASH_LOOP_FAILURES = 3;

export interface ServiceHealth {
  /**
   * `looping` is a crash loop, which may still end once another service has started. Nothing must interrupt a service
   * that is `rolling-back`.
   */
  readonly state: 'healthy' | 'waiting' | 'rolling-back' | 'looping' | 'failed';
  readonly problem: HealthProblem | null;
  readonly role: Role;
  /** The number of replicas that run the current spec or have completed it. */
  readonly ready: number;
}

export interface ServiceHealthInput {
  readonly swarm: ObservedSwarm;
  readonly service: SwarmService;
  /** The service's name in the Compose file. */
  readonly key: string;
  readonly oneShot: boolean | null;
  readonly nowMs: number;
  readonly sent?: SentUpdate | undefined;
  /** Set if a paused update fails only once its new tasks keep failing. */
  readonly awaitsProof?: boolean;
}

export function assessService(input: ServiceHealthInput): ServiceHealth {
  const { swarm, service, key, oneShot, nowMs, sent } = input;
  const mustComplete = oneShot === true || getMode(service.Spec).endsWith('-job');
  const replicas = listReplicas(swarm, service, nowMs);
  const find = (state: Replica['state']): Replica | undefined => replicas.find((replica) => replica.state === state);
  const isReady = ({ state }: Replica): boolean =>
    state === 'running' ? !mustComplete : state === 'completed' && (mustComplete || oneShot === null);
  const ready = replicas.filter(isReady).length;
  const wanted = getReplicas(service.Spec) ?? Math.max(1, replicas.length);
  const role = mustComplete || (ready > 0 && find('completed') && !find('running')) ? 'completed' : 'running';
  const result = (state: ServiceHealth['state'], problem: HealthProblem | null): ServiceHealth => ({
    state,
    problem,
    role,
    ready,
  });
  const report = (state: ServiceHealth['state'], code: HealthProblem['code'], text: string, task?: SwarmTask) =>
    result(state, {
      service: key,
      containerId: null,
      ...(task ? { taskId: task.ID } : {}),
      code,
      message: `service ${key} ${text}${task ? `: ${describeTask(swarm, task)}` : ''}`,
    });

  const status = service.UpdateStatus?.State;
  if (isRolledBack(service, sent))
    return result(
      status === 'rollback_started' ? 'rolling-back' : 'failed',
      describeHalt(swarm, service, key, 'UPDATE_ROLLED_BACK'),
    );
  const isUpdating = status === 'updating' || status === 'rollback_started';
  const isStuck = isPaused(service) && find('outdated') !== undefined;
  // A slot that ended before the service was scaled down may still be listed.
  const hasSurplus = ready > wanted && role === 'running';
  const isChanging = replicas.some(({ state }) => state === 'outdated' || state === 'unproven');
  if (ready >= wanted && !isUpdating && !hasSurplus && (wanted === 0 || !isChanging)) return result('healthy', null);

  const unready = replicas.filter((replica) => !isReady(replica));
  const [worst] = unready
    .filter(({ failures }) => failures.length > 0)
    .sort((a, b) => b.failures.length - a.failures.length);
  const failure = worst?.failures[0];
  const count = `has ${ready} of ${wanted} tasks ${mustComplete ? 'completed' : 'running'}`;
  // During an update, a stopped task is not reported as a failure, because Swarm applies the `failure_action` itself.
  if (!isUpdating && !isStuck) {
    const ended = unready.find(({ state }) => state === 'abandoned' || state === 'completed');
    if (ended) return report('failed', classifyFailure(ended.task, mustComplete), 'has stopped', ended.task);
  }
  const isTrying = ['starting', 'running'].includes(worst?.task.Status.State ?? '');
  const isLooping = (worst?.failures.length ?? 0) >= CRASH_LOOP_FAILURES && !isTrying && !isUpdating;
  if (isStuck || (isPaused(service) && failure && !mustComplete)) {
    const isRetried = !find('abandoned') && !find('completed') && replicas.some(({ task }) => hasSpecOf(task, service));
    const state = !input.awaitsProof || !isRetried ? 'failed' : isLooping ? 'looping' : 'waiting';
    return result(state, describeHalt(swarm, service, key, 'UPDATE_PAUSED'));
  }
  // The reason why the next task cannot be placed matters more than why the last one ended.
  const pending = unready.find(({ task }) => task.Status.State === 'pending' && task.Status.Err);
  if (pending) return report('waiting', 'SETTLE_TIMEOUT', count, pending.task);
  if (failure) return report(isLooping ? 'looping' : 'waiting', classifyFailure(failure, mustComplete), count, failure);
  const starting = unready.filter(({ state }) => state === 'starting').map(({ task }) => task);
  const task = starting.find(({ Status }) => Status.Err) ?? starting[0];
  if (replicas.length === 0 && getReplicas(service.Spec) === null)
    return report('waiting', 'SETTLE_TIMEOUT', 'has no task: no available node satisfies its placement');
  return report('waiting', 'SETTLE_TIMEOUT', isUpdating ? `is being updated and ${count}` : count, task);
}

function classifyFailure({ Status: { Err = '' } }: SwarmTask, mustComplete: boolean): HealthProblem['code'] {
  if (mustComplete) return 'ONE_SHOT_FAILED';
  if (hasWording(DOCKER_WORDINGS.noImage, Err)) return 'IMAGE_PULL_FAILED';
  return hasWording(DOCKER_WORDINGS.unhealthyTask, Err) ? 'SERVICE_UNHEALTHY' : 'SERVICE_CRASHED';
}

export function assessSwarmHealth(
  input: Pick<DiffInput, 'desired' | 'applied' | 'index' | 'isReverting' | 'failedOneShots'>,
  swarm: ObservedSwarm,
  sentUpdates?: Readonly<Record<string, SentUpdate>>,
  awaitingProof: readonly string[] = [],
): Health {
  const { desired, applied, index } = input;
  const roles: Record<string, Role> = {};
  const unexplainedExits: string[] = [];
  const results = desired.services.map(({ name: key, oneShot }): ServiceHealth => {
    const service = findService(swarm, desired.project, key);
    if (!service) {
      const message = `service ${key} does not exist`;
      const problem = { service: key, containerId: null, code: 'SETTLE_TIMEOUT', message } as const;
      return { state: 'waiting', problem, role: 'running', ready: 0 };
    }
    if ((input.failedOneShots ?? applied?.failedOneShots)?.includes(key)) {
      roles[key] = 'completed';
      return { state: 'healthy', problem: null, role: 'completed', ready: 0 };
    }
    if (isScheduledJob(input, key)) {
      // An outside scheduler runs this job, and a failed run must not block the stack until the next run.
      const role = oneShot === true ? 'completed' : 'running';
      roles[key] = role;
      return { state: 'healthy', problem: null, role, ready: 0 };
    }
    const nowMs = index.observed.atMs;
    const awaitsProof = awaitingProof.includes(key);
    const health = assessService({ swarm, service, key, oneShot, nowMs, sent: sentUpdates?.[key], awaitsProof });
    const wasServer = applied?.desired.digest === desired.digest && applied.roles[key] === 'running';
    const isUnexplained = health.role === 'completed' && wasServer && oneShot === null;
    if (isUnexplained) unexplainedExits.push(key);
    roles[key] = isUnexplained ? 'running' : health.role;
    return health;
  });
  const has = (state: ServiceHealth['state']): boolean => results.some((result) => result.state === state);
  const isStarting = results.some(({ state, problem }) => state === 'waiting' && problem?.code === 'SETTLE_TIMEOUT');
  const hasFailed = !has('rolling-back') && (has('failed') || (has('looping') && !isStarting));
  const problems = results.flatMap(({ problem }) => problem ?? []);
  return {
    state: hasFailed ? 'failed' : problems.length > 0 ? 'waiting' : 'healthy',
    problems,
    roles,
    progress: results.reduce((sum, { ready }) => sum + ready, 0),
    ...(unexplainedExits.length > 0 ? { unexplainedExits } : {}),
  };
}
