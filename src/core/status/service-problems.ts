// Lists what is wrong with the services of an applied version, on either runtime. It knows nothing of who caused it.
import { listProjectContainers } from '../diff/containers.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import { plural } from '../plural.ts';
import type { Applied } from '../state/applied.ts';
import type { DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { assessService, assessSwarmHealth } from '../swarm/health.ts';
import type { ObservedSwarm, SwarmService } from '../swarm/objects.ts';
import { hasFailed, hasSpecOf, listReplicas } from '../swarm/replicas.ts';
import { isScheduledJob } from '../swarm/scheduled-jobs.ts';
import { getSlot, listTasksBySlot } from '../swarm/service-report.ts';
import { findService } from '../swarm/stack-objects.ts';
import { isStoppedSpec } from '../swarm/stopped.ts';
import { type Crash, describeCrashLoop } from './crashes.ts';
import { assessHealth, describeUnexplainedExit, type Health } from './health.ts';

export interface ServiceProblem {
  readonly service: string;
  /**
   * `starting` needs only time, and `working` is a one-shot that is still running. A `looping` service keeps crashing,
   * although it may be up at this moment.
   */
  readonly state: 'starting' | 'working' | 'down' | 'looping';
  readonly message: string;
  /** Absent on Swarm, and if a container is missing. */
  readonly container?: ObservedContainer;
}

/** `crashes` are those of the stack's containers, and `estimated` those that nobody saw. Swarm keeps its own history of tasks. */
export function listServiceProblems(
  applied: Applied,
  index: ObservedIndex,
  crashes: readonly Crash[],
  nowMs: number,
  estimated: readonly Crash[] = [],
): readonly ServiceProblem[] {
  const { swarm } = index.observed;
  return applied.runtime === 'swarm' && swarm
    ? listSwarmProblems(applied, index, swarm, nowMs)
    : listComposeProblems(applied, index, crashes, nowMs, estimated);
}

/** Unless it has ports or a healthcheck, a service that exits with 0 and is restarted is a periodic job. */
export const mayBePeriodic = (service: DesiredService | undefined): boolean => service?.oneShot !== false;

const listUnexplainedExits = ({ unexplainedExits = [] }: Health): ServiceProblem[] =>
  unexplainedExits.map((service) => ({ service, state: 'down', message: describeUnexplainedExit(service) }));

function listComposeProblems(
  applied: Applied,
  index: ObservedIndex,
  crashes: readonly Crash[],
  nowMs: number,
  estimated: readonly Crash[],
): readonly ServiceProblem[] {
  const { desired } = applied;
  const containers = listProjectContainers(index, applied.project);
  const health = assessHealth(desired, containers, applied);
  const current = health.problems.flatMap(({ service, containerId, message }): ServiceProblem[] => {
    const container = containers.find(({ id }) => id === containerId);
    if (!container) return [{ service, state: 'down', message }];
    const spec = desired.services.find(({ name }) => name === service);
    if (container.state === 'restarting' && container.exitCode === 0 && mayBePeriodic(spec)) return [];
    if (container.state === 'running' && container.health !== 'unhealthy')
      return [{ service, state: spec?.oneShot ? 'working' : 'starting', message, container }];
    const restarts = container.detail?.restartCount ?? 0;
    const suffix = restarts > 0 ? `, after ${plural(restarts, 'restart')}` : '';
    return [{ service, state: 'down', message: message + suffix, container }];
  });
  const loops = containers.flatMap((container): ServiceProblem[] => {
    const { id, service } = container;
    if (applied.roles[service] !== 'running') return [];
    const isOwn = ({ instance }: Crash): boolean => instance === id;
    const loop = describeCrashLoop(crashes.filter(isOwn), nowMs) ?? describeCrashLoop(estimated.filter(isOwn), nowMs);
    return loop ? [{ service, state: 'looping', message: `service ${service} ${loop}`, container }] : [];
  });
  return [...current, ...listUnexplainedExits(health), ...loops];
}

function listSwarmProblems(
  applied: Applied,
  index: ObservedIndex,
  swarm: ObservedSwarm,
  nowMs: number,
): readonly ServiceProblem[] {
  const input = { desired: applied.desired, applied, index };
  const health = assessSwarmHealth(input, swarm);
  const problems = applied.desired.services.flatMap((spec): ServiceProblem[] => {
    const { name, oneShot } = spec;
    const report = (state: ServiceProblem['state'], message: string) => [{ service: name, state, message }];
    const service = findService(swarm, applied.project, name);
    if (!service) return spec.replicas === 0 ? [] : report('down', `service ${name} does not exist`);
    if (isScheduledJob(input, name)) return [];
    if (isStoppedSpec(service.Spec) && spec.replicas > 0) return report('down', `service ${name} is scaled to 0`);
    const isServer = applied.roles[name] === 'running';
    const loop = isServer && describeCrashLoop(listTaskCrashes(swarm, service, applied.atMs), nowMs);
    const loops = loop ? report('looping', `service ${name} ${loop}`) : [];
    const problem = health.problems.find((candidate) => candidate.service === name);
    if (!problem) return loops;
    const { state } = assessService({ swarm, service, key: name, oneShot, nowMs: index.observed.atMs });
    const replicas = listReplicas(swarm, service, nowMs);
    const unready = replicas.filter((replica) => replica.state !== 'running');
    const isBetweenRuns = unready.length > 0 && unready.every(({ failures: [last] }) => last && !hasFailed(last));
    // On Swarm, the default restart policy alone marks a service as long-running. So one without ports or a healthcheck
    // may really be a periodic job.
    const isPeriodic = isServer && spec.ports.length === 0 && !spec.hasHealthcheck;
    if (isPeriodic && isBetweenRuns && state !== 'failed') return loops;
    const isUnplaced = unready.some(({ task: { Status } }) => Status.State === 'pending' && Status.Err);
    const isDown = state === 'failed' || state === 'looping' || isUnplaced || replicas.length === 0;
    return [...report(isDown ? 'down' : isServer ? 'starting' : 'working', problem.message), ...loops];
  });
  return [...problems, ...listUnexplainedExits(health)];
}

/**
 * Lists the service's failed tasks since `sinceMs`. Earlier failures are ignored, because the deploy settled anyway.
 */
function listTaskCrashes(swarm: ObservedSwarm, service: SwarmService, sinceMs: number): readonly Crash[] {
  return listTasksBySlot(swarm, service)
    .filter((task) => hasFailed(task) && Date.parse(task.Status.Timestamp) > sinceMs && hasSpecOf(task, service))
    .map((task) => ({
      instance: getSlot(task),
      atMs: Date.parse(task.Status.Timestamp),
      exitCode: task.Status.ContainerStatus?.ExitCode || null,
    }));
}
