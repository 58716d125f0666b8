// Selects the containers that the restart of one Compose service affects.

import { withReplicas } from '../../../core/compose/edit-model.ts';
import { withInheritedMounts } from '../../../core/compose/inherited-mounts.ts';
import { Fault } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import type { UpInput } from '../../../ports/container-engine.ts';
import type { Dependencies } from '../../dependencies.ts';

export const isRunning = ({ state }: { readonly state: string }): boolean =>
  state === 'running' || state === 'restarting';

/**
 * Returns the containers to restart: the service's own, and those of running services that share its namespaces or
 * depend on it with `restart: true`. Throws NOT_FOUND if the service has nothing to restart.
 */
export function selectRestarted(
  deps: Dependencies,
  stack: string,
  service: string,
  containers: readonly ObservedContainer[],
): readonly ObservedContainer[] {
  const applied = deps.store.applied(stack);
  const own = containers.filter((container) => container.service === service);
  if (own.length === 0) throw new Fault('NOT_FOUND', `service ${service} of stack ${stack} has no containers`);
  const obstacle = findStartObstacle(deps, applied, service);
  const restarted = own.filter((container) => isRunning(container) || (container.state === 'exited' && !obstacle));
  if (restarted.length === 0)
    throw new Fault(
      'NOT_FOUND',
      `service ${service} of stack ${stack} is not running${obstacle ? `, and ${obstacle}` : ''}`,
      {
        data: { cure: `run \`windlass get ${stack}\` to see why` },
      },
    );
  const names = new Set([service]);
  for (const { name, parents, dependsOn } of sortByStartOrder(applied?.desired.services ?? [])) {
    const followed = [...parents, ...dependsOn.filter(({ restart }) => restart).map((other) => other.service)];
    if (followed.some((other) => names.has(other))) names.add(name);
  }
  return containers.filter(
    (container) => restarted.includes(container) || (names.has(container.service) && isRunning(container)),
  );
}

/** Says why a restart must not start the service's exited containers, or returns null if it may. */
export function findStartObstacle({ store }: Dependencies, applied: Applied | null, service: string): string | null {
  const attempt = applied && store.attempt(applied.stack);
  // The deploy may have stopped the container because another one now has its data.
  if (!applied || (attempt && attempt.operation !== 'heal'))
    return attempt?.lastFault ? 'the last deploy of the stack has failed' : 'a deploy of the stack is unfinished';
  const declared = applied.desired.services.find(({ name }) => name === service);
  if (!declared) return 'it is not part of the deployed revision';
  if (declared.oneShot || applied.roles[service] === 'completed') return 'a restart does not run a one-shot again';
  const hold = store
    .holds(applied.stack)
    .find((held) => held.kind !== 'suspended' && ['', service].includes(held.service));
  return hold ? `it is ${hold.kind}: ${hold.reason}` : null;
}

/** Limits the input to the existing containers of one service, so that Compose creates and removes none. */
export function selectService(
  up: Omit<UpInput, 'services' | 'forceRecreate'>,
  service: string,
  containers: readonly ObservedContainer[],
): UpInput {
  // Compose does not count containers that it did not create.
  const replicas = containers.filter((container) => container.service === service && container.configHash !== '');
  const model = withReplicas(withInheritedMounts(up.model, containers), service, replicas.length);
  return { ...up, model, services: [service], forceRecreate: false, noRecreate: true };
}
