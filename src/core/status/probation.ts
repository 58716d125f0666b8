// Works out when a stack whose services have crashed may be called recovered. Between two crashes, they look healthy.
import { listProjectContainers } from '../diff/containers.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import type { Applied } from '../state/applied.ts';
import type { DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { ObservedSwarm } from '../swarm/objects.ts';
import { getLifetimeMs, hasFailed, listReplicas } from '../swarm/replicas.ts';
import { findService } from '../swarm/stack-objects.ts';
import { type Crash, LOOP_WINDOW_MS } from './crashes.ts';
import { mayBePeriodic } from './service-problems.ts';

/** Extra waiting time, because the next crash may come a little later than the last, and takes a moment to be seen. */
const MARGIN_MS = 3_000;

interface Restart {
  readonly atMs: number;
  /** The time between the last two crashes, or from the container's creation to its only crash. */
  readonly intervalMs: number;
}

/**
 * Returns when every long-running service will have run for longer than the time between its last crashes. A crash
 * after a long life predicts no other, and is ignored. The `excluded` services belong to a failed deploy, and must not
 * delay the recovery of the others.
 */
export function findProbationEnd(
  applied: Applied,
  index: ObservedIndex,
  crashes: readonly Crash[],
  excluded: readonly string[],
): number {
  const { swarm, atMs: nowMs } = index.observed;
  const containers = listProjectContainers(index, applied.project);
  const restarts = applied.desired.services
    .filter(({ name }) => applied.roles[name] === 'running' && !excluded.includes(name))
    .flatMap((spec) =>
      applied.runtime === 'swarm' && swarm
        ? listTaskRestarts(swarm, applied.project, spec.name, nowMs)
        : containers.flatMap((one) => (one.service === spec.name && findRestart(one, spec, crashes)) || []),
    )
    .filter(({ intervalMs }) => intervalMs <= LOOP_WINDOW_MS);
  return Math.max(0, ...restarts.map(({ atMs, intervalMs }) => atMs + intervalMs + MARGIN_MS));
}

function findRestart(container: ObservedContainer, spec: DesiredService, crashes: readonly Crash[]): Restart | null {
  const { id, detail, createdAtMs } = container;
  const [last, previous] = crashes.filter(({ instance }) => instance === id).reverse();
  const atMs = Date.parse(detail?.startedAt ?? '') || (last?.atMs ?? 0);
  if (last) return { atMs, intervalMs: last.atMs - (previous?.atMs ?? createdAtMs) };
  // No crashes are recorded from before a deploy succeeded, so the engine's restart count is used instead.
  const count = mayBePeriodic(spec) ? 0 : (detail?.restartCount ?? 0);
  return count > 0 ? { atMs, intervalMs: (atMs - createdAtMs) / count } : null;
}

function listTaskRestarts(swarm: ObservedSwarm, project: string, key: string, nowMs: number): readonly Restart[] {
  const service = findService(swarm, project, key);
  return (service ? listReplicas(swarm, service, nowMs) : []).flatMap(({ task, failures: [last] }) =>
    last && hasFailed(last) ? { atMs: Date.parse(task.Status.Timestamp), intervalMs: getLifetimeMs(last) } : [],
  );
}
