// Assesses whether a single Compose service is available, and starts it ahead of the rest of a deploy.
import { listProjectContainers } from '../../../core/diff/containers.ts';
import { listLeavingWriters } from '../../../core/diff/leaving-writers.ts';
import { listRecreatedNetworks } from '../../../core/diff/rollouts.ts';
import { holdsPortOf } from '../../../core/diff/stages.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EngineObserver } from '../../nodes/engine-observer.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { Availability, RunContext } from '../stack-runtime.ts';
import { converge } from './converge.ts';
import { ConvergeRun } from './converge-run.ts';
import { stopPredecessors } from './removals.ts';

/** A container that has run this long has left its restart loop. Docker uses the same threshold. */
const PROVEN_MS = 10_000;

/** Whether the container may be in a restart loop, in which it runs for a moment each time. */
export const hasJustRestarted = ({ detail }: ObservedContainer, nowMs: number): boolean =>
  detail !== null && detail.restartCount > 0 && Math.abs(nowMs - Date.parse(detail.startedAt)) < PROVEN_MS;

export function assessService({ index, resolved }: EvaluatedStack, name: string): Availability {
  const alive = listProjectContainers(index, resolved.desired.project).filter(
    ({ service, state, health }) => service === name && state === 'running' && health !== 'unhealthy',
  );
  const works = (container: ObservedContainer): boolean =>
    container.health === 'none' ? !hasJustRestarted(container, index.observed.atMs) : container.health === 'healthy';
  return alive.some(works) ? 'working' : alive.length > 0 ? 'starting' : 'down';
}

export async function startService(
  deps: Dependencies,
  observer: EngineObserver,
  stack: EvaluatedStack,
  name: string,
  ctx: RunContext,
): Promise<void> {
  const whole = new ConvergeRun(deps, observer, stack, ctx);
  const service = whole.getService(name);
  const writers = listLeavingWriters(whole.desired, whole.containers, service);
  const isInTheWay = (container: ObservedContainer): boolean =>
    writers.includes(container) || holdsPortOf(container, service) || container.name === service.containerName;
  const changes = whole.changes.filter(
    (change) =>
      change.service === name ||
      (change.cause === 'service-removed' && whole.listContainersOf([change]).some(isInTheWay)) ||
      // Also restart the services that must restart with this one. Once it is replaced, no later diff would show that
      // their restart is due.
      (change.cause === 'dependency-anew' && change.detail === name),
  );
  await stopPredecessors(whole, { services: new Set([name]), migrations: [] });
  const narrowed = { ...stack, resolved: keepNetworks(stack), diff: { ...stack.diff, changes } };
  await converge(new ConvergeRun(deps, observer, narrowed, ctx));
}

/**
 * Keeps the existing networks as they are. Compose would replace a changed one, and so cut off the services that still
 * work. The deploy itself changes the networks later.
 */
function keepNetworks({ resolved, index }: EvaluatedStack): EvaluatedStack['resolved'] {
  const networks = index.networks.get(resolved.desired.project) ?? [];
  const formerNetworkHashes = Object.fromEntries(networks.map(({ name, configHash }) => [name, configHash]));
  if (listRecreatedNetworks({ desired: resolved.desired, index }).size === 0) return resolved;
  return { ...resolved, model: async (signal) => ({ ...(await resolved.model(signal)), formerNetworkHashes }) };
}
