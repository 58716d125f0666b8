// Chooses which containers of a service are its replicas.
import type { DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { getContainerName, RUNNING } from './containers.ts';
import type { ServiceContext } from './context.ts';
import { isDraining } from './draining.ts';
import { matchesDefinition } from './expected.ts';
import { chooseAmongOverlapping } from './overlap.ts';

export function chooseReplicas(context: ServiceContext, service: DesiredService, known: readonly ObservedContainer[]) {
  const score = (container: ObservedContainer): number =>
    (RUNNING.has(container.state) ? 4 : 0) +
    (matchesDefinition(context, service, container) ? 2 : 0) +
    (container.name === getContainerName(context.desired, service, container.number) ? 1 : 0);
  const byNumber = new Map<number, ObservedContainer>();
  const leftovers: ObservedContainer[] = [];
  for (const container of [...known].sort((a, b) => score(b) - score(a))) {
    if (isDraining(container) || byNumber.has(container.number)) leftovers.push(container);
    else byNumber.set(container.number, container);
  }
  const ordered = [...byNumber.values()].sort((a, b) => a.number - b.number);
  const overlapping = chooseAmongOverlapping(context, service, ordered);
  if (overlapping) return { ...overlapping, leftovers: [...leftovers, ...overlapping.leftovers] };
  return {
    kept: ordered.slice(0, service.replicas),
    surplus: ordered.slice(service.replicas),
    leftovers,
  };
}
