// Assesses a stack's health from its observed containers, in every reconcile and repeatedly while a deploy settles.

import { isFinished } from '../diff/containers.ts';
import { isDraining } from '../diff/draining.ts';
import { findAppliedRole, hasCompleted } from '../diff/one-shots.ts';
import type { Applied } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';

export const START_PERIOD_HINT = 'if the service only needs longer to start, raise `start_period` in its `healthcheck`';

export interface HealthProblem {
  readonly service: string;
  readonly containerId: string | null;
  /** The Swarm task whose log may explain the problem. */
  readonly taskId?: string;
  readonly code:
    | 'UPDATE_ROLLED_BACK'
    | 'UPDATE_PAUSED'
    | 'IMAGE_PULL_FAILED'
    | 'SERVICE_UNHEALTHY'
    | 'SERVICE_CRASHED'
    | 'ONE_SHOT_FAILED'
    | 'SETTLE_TIMEOUT';
  readonly message: string;
}

export interface Health {
  /** `failed` means that waiting will not help. `waiting` means that a container is missing or still starting. */
  readonly state: 'healthy' | 'waiting' | 'failed';
  readonly problems: readonly HealthProblem[];
  readonly roles: Readonly<Record<string, 'running' | 'completed'>>;
  /**
   * The services with `restart: "no"` that were running after the last deploy and have exited with 0 since. Each is
   * either a slow job or a server that is down, so it fails no deploy, but keeps the stack from being Ready.
   */
  readonly unexplainedExits?: readonly string[];
  /** On Swarm, the number of replicas that are up to date. Each new maximum restarts a deploy's timeout. */
  readonly progress?: number;
}

/**
 * Leaves out draining containers, and exited ones that are surplus or share their number with a live one. They will be
 * removed and do not affect health.
 */
function listRelevantContainers(
  service: DesiredService,
  containers: readonly ObservedContainer[],
): readonly ObservedContainer[] {
  const hasExited = (container: ObservedContainer): boolean =>
    container.state === 'exited' || container.state === 'dead';
  const all = containers.filter((container) => container.service === service.name && !isDraining(container));
  const alive = new Set(all.filter((container) => !hasExited(container)).map((container) => container.number));
  return all
    .filter((container) => !hasExited(container) || !alive.has(container.number))
    .sort((left, right) => left.number - right.number)
    .filter((container, index) => index < service.replicas || !hasExited(container));
}

/**
 * `restarts` maps a container ID to its number of restarts since the deploy began. `recovering` has the IDs of the
 * containers whose problems are worth waiting for. `failedOneShots` failed in a rollback without stopping it, and count
 * as completed.
 */
export function assessHealth(
  desired: Desired,
  containers: readonly ObservedContainer[],
  applied: Applied | null,
  restarts: ReadonlyMap<string, number> = new Map(),
  recovering: ReadonlySet<string> = new Set(),
  failedOneShots: readonly string[] | undefined = applied?.failedOneShots,
): Health {
  const problems: HealthProblem[] = [];
  const roles: Record<string, 'running' | 'completed'> = {};
  const unexplainedExits = new Set<string>();
  let failed = false;
  const addProblem = (
    service: DesiredService,
    container: ObservedContainer | null,
    [code, message, fatal]: Finding,
  ) => {
    problems.push({
      service: service.name,
      containerId: container?.id ?? null,
      code,
      message: `service ${service.name} ${message}`,
    });
    failed ||= fatal && !recovering.has(container?.id ?? '');
  };
  for (const service of desired.services) {
    const replicas = listRelevantContainers(service, containers);
    if (hasCompleted({ applied, desired, failedOneShots }, service, replicas)) {
      roles[service.name] = 'completed';
      continue;
    }
    if (replicas.length < service.replicas)
      addProblem(service, null, ['SETTLE_TIMEOUT', `has ${replicas.length} of ${service.replicas} containers`, false]);
    const appliedService = applied?.desired.services.find((candidate) => candidate.name === service.name);
    for (const container of replicas) {
      if (isFinished({ applied }, service, container, appliedService)) {
        const isUnexplained = service.oneShot === null && findAppliedRole({ applied, desired }, service) === 'running';
        if (isUnexplained) unexplainedExits.add(service.name);
        roles[service.name] = isUnexplained ? 'running' : (roles[service.name] ?? 'completed');
        continue;
      }
      roles[service.name] = 'running';
      const finding = findContainerProblem(service, container, restarts.get(container.id) ?? 0);
      if (finding) addProblem(service, container, finding);
    }
  }
  return {
    state: failed ? 'failed' : problems.length > 0 ? 'waiting' : 'healthy',
    problems,
    roles,
    ...(unexplainedExits.size > 0 ? { unexplainedExits: [...unexplainedExits] } : {}),
  };
}

/** A fatal problem is one that waiting will not end. */
type Finding = readonly [code: HealthProblem['code'], message: string, fatal: boolean];

function findContainerProblem(
  { oneShot }: DesiredService,
  container: ObservedContainer,
  restarts: number,
): Finding | null {
  const { state, health, exitCode, detail } = container;
  const exit = `code ${exitCode ?? '?'}${detail?.oomKilled ? ' (out of memory)' : ''}`;
  if (state === 'exited' || state === 'dead')
    return [oneShot === true ? 'ONE_SHOT_FAILED' : 'SERVICE_CRASHED', `exited with ${exit}`, true];
  if (state === 'restarting') return ['SERVICE_CRASHED', `is in a restart loop with exit ${exit}`, true];
  if (restarts > 0) return ['SERVICE_CRASHED', 'restarted unexpectedly', true];
  if (state !== 'running') return ['SETTLE_TIMEOUT', `is ${state}`, false];
  if (health === 'unhealthy') return ['SERVICE_UNHEALTHY', 'is unhealthy', true];
  if (health === 'starting') return ['SERVICE_UNHEALTHY', 'is still starting', false];
  return oneShot === true ? ['SETTLE_TIMEOUT', 'has not completed yet', false] : null;
}

export const describeUnexplainedExit = (service: string): string =>
  `service ${service} exited with code 0; set its x-windlass.oneShot to true if it is a job, or to false to have it restarted`;

/** Returns the health that the conditions report for a stack that has no applied version yet. */
export function summarizeHealth({ state, problems, unexplainedExits = [] }: Health) {
  const messages = [...problems.map((problem) => problem.message), ...unexplainedExits.map(describeUnexplainedExit)];
  return { state: unexplainedExits.length > 0 ? 'failed' : state, detail: messages.join('; ') };
}
