// Splits the services of a deploy into stages, so that a failure in one stage leaves the later services as they are.
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { sortByStartOrder } from '../state/start-order.ts';
import type { Change } from './change.ts';
import { RUNNING } from './containers.ts';

interface StageInput {
  readonly desired: Desired;
  readonly changes: readonly Change[];
  readonly containers: readonly ObservedContainer[];
  /** Replacing a network disconnects all its containers at once. */
  readonly recreatedNetworks: ReadonlySet<string>;
}

export interface Stage {
  readonly services: ReadonlySet<string>;
  /** The one-shot services that must complete before the next stage begins. */
  readonly migrations: readonly string[];
}

/** Whether the change starts, stops or signals a process, as opposed to repairing a container in place. */
export const affectsProcess = ({ repair }: Change): boolean =>
  ['create', 'recreate', 'start', 'restart', 'signal', 'remove'].includes(repair);

export const startsContainer = ({ repair }: Change): boolean =>
  repair === 'create' || repair === 'recreate' || repair === 'start';

/** Whether the change ends the version that a service runs, as opposed to changing its number of replicas. */
export const isReplacement = ({ repair, cause }: Change): boolean =>
  repair === 'recreate' || cause === 'service-removed';

/** Whether the change removes a network that is in the way of a new one. */
export const isDisplacement = ({ repair, argument }: Change): boolean => repair === 'remove-network' && argument !== '';

/** Whether a one-shot is still to start, or still runs. */
export const isDueToRun = (
  name: string,
  changes: readonly Change[],
  containers: readonly ObservedContainer[],
): boolean =>
  changes.some((change) => change.service === name && startsContainer(change)) ||
  containers.some(({ service, state }) => service === name && RUNNING.has(state));

/** Lists the service itself and everything that it depends on, directly or indirectly. */
export function listDependencies({ services }: Desired, name: string): readonly DesiredService[] {
  const names = new Set([name]);
  for (const current of names) {
    const service = services.find((candidate) => candidate.name === current);
    for (const other of service?.parents ?? []) names.add(other);
    for (const rule of service?.dependsOn ?? []) names.add(rule.service);
  }
  return services.filter((service) => names.has(service.name));
}

/** Lists the one-shot services whose completion the service waits for, directly or through its dependencies. */
export const listAwaitedOneShots = (desired: Desired, name: string): readonly string[] =>
  listDependencies(desired, name).flatMap(({ dependsOn }) =>
    dependsOn.filter((rule) => rule.condition === 'service_completed_successfully').map((rule) => rule.service),
  );

/**
 * Each migration gets a stage together with its dependencies. A service that is replaced in batches gets its own, after
 * its dependencies. The last stage holds all other services.
 */
export function planStages(input: StageInput): readonly Stage[] {
  const { desired, containers } = input;
  const changes = input.changes.filter(affectsProcess);
  const changed = new Set(changes.map((change) => change.service));
  const awaited = new Set(desired.services.flatMap(({ name }) => listAwaitedOneShots(desired, name)));
  const blocking = new Set([...changed].flatMap((name) => listAwaitedOneShots(desired, name)));
  // A migration that an interrupted deploy started has no change, but the services must still wait for it.
  const isPending = (name: string): boolean => isDueToRun(name, changes, blocking.has(name) ? containers : []);
  const ordered = sortByStartOrder(desired.services).map((service) => service.name);
  const remaining = new Set(ordered);
  const stages: Stage[] = [];
  const pushStage = (needed: Iterable<string>): void => {
    const services = new Set([...needed].filter((name) => remaining.delete(name)));
    stages.push({ services, migrations: [...services].filter((name) => awaited.has(name) && isPending(name)) });
  };
  const rollouts = ordered.filter((name) => changes.some((change) => change.service === name && change.order));
  const addStage = (names: readonly string[]): void => {
    const needed = addInseparable(input, names);
    for (const name of rollouts.filter((rollout) => needed.has(rollout) && remaining.has(rollout))) {
      const dependencies = listDependencies(desired, name).flatMap((other) => (other.name === name ? [] : other.name));
      pushStage(addInseparable(input, dependencies));
      pushStage([name]);
    }
    pushStage(needed);
  };
  for (const name of ordered) if (remaining.has(name) && awaited.has(name) && isPending(name)) addStage([name]);
  addStage([...remaining]);
  return stages;
}

/**
 * Adds the services that cannot wait for a later stage: dependencies, the other users of a network that is recreated,
 * and the holders of host ports that are needed.
 */
function addInseparable(
  { desired, changes, containers, recreatedNetworks }: StageInput,
  names: readonly string[],
): ReadonlySet<string> {
  const needed = new Set(names);
  const displaced = changes.filter(isDisplacement);
  const disconnected = containers
    .filter(({ networks }) => networks.some(({ id }) => displaced.some((change) => change.id === id)))
    .map(({ service }) => service);
  for (const name of needed)
    for (const service of listDependencies(desired, name)) {
      needed.add(service.name);
      for (const network of service.networks)
        if (recreatedNetworks.has(network.name))
          for (const other of desired.services)
            if (disconnected.includes(other.name) || other.networks.some((used) => used.name === network.name))
              needed.add(other.name);
      for (const container of containers) if (holdsPortOf(container, service)) needed.add(container.service);
    }
  return needed;
}

export const holdsPortOf = (container: ObservedContainer, service: DesiredService): boolean =>
  service.ports.some(
    ({ published, protocol }) =>
      published !== 0 && container.ports.some((port) => port.published === published && port.protocol === protocol),
  );
