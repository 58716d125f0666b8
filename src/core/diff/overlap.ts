// Chooses the replicas of a service while a start-first update runs old and new containers together.
import type { DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { ServiceContext } from './context.ts';
import { findRecreateReason } from './recreate.ts';
import { chooseRollout } from './update-config.ts';

/** Whether the container has failed, as opposed to being ready or still starting. */
export const isBroken = ({ state, health }: ObservedContainer): boolean =>
  state !== 'created' && (state !== 'running' || health === 'unhealthy');

/**
 * Sorts a service's containers into replicas to keep and containers to remove. The old containers count as the
 * replicas, so the diff still recreates them. Their new successors are in no list, because the update checks and keeps
 * them when it resumes. `ordered` is sorted by container number. Returns null if no start-first update can be under
 * way.
 */
export function chooseAmongOverlapping(
  context: ServiceContext,
  service: DesiredService,
  ordered: readonly ObservedContainer[],
): Record<'kept' | 'surplus' | 'leftovers', readonly ObservedContainer[]> | null {
  if (ordered.length <= service.replicas) return null;
  const { desired, applied, containers, network } = context;
  const recreatedNetworks = new Set([...network.changed, ...network.altered]);
  if (chooseRollout(desired, service, { containers, recreatedNetworks })?.order !== 'start-first') return null;

  const before = applied?.desired.services.find((candidate) => candidate.name === service.name);
  const outdated = ordered.filter((container) => findRecreateReason(context, service, container, before) !== null);
  const lastOutdated = outdated.at(-1)?.number ?? -1;
  const newer = ordered.filter(({ number }) => number > lastOutdated);
  const rank = (container: ObservedContainer): number =>
    (isBroken(container) || container.state === 'created' ? 2 : 0) + Number(outdated.includes(container));
  const older = ordered.filter((container) => !newer.includes(container)).sort((a, b) => rank(a) - rank(b));
  const kept = [...older, ...newer].slice(0, service.replicas).sort((a, b) => a.number - b.number);
  const successors = newer
    .filter((container) => !kept.includes(container))
    .slice(0, kept.filter((container) => outdated.includes(container)).length);
  const rest = ordered.filter((container) => !kept.includes(container) && !successors.includes(container));
  const isInterrupted = outdated.length > 0 && before !== undefined && before.replicas <= service.replicas;
  return isInterrupted ? { kept, surplus: [], leftovers: rest } : { kept, surplus: rest, leftovers: [] };
}
