// Compares a service with its containers: which to keep, create, recreate or remove.
import type { DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { Cause, Change } from './change.ts';
import { getContainerName, identifyContainer, RUNNING } from './containers.ts';
import type { ServiceContext } from './context.ts';
import { isDraining } from './draining.ts';
import { matchesDefinition } from './expected.ts';
import { findExternalContainer } from './namespaces.ts';
import { chooseAmongOverlapping } from './overlap.ts';
import { findRecreateReason } from './recreate.ts';
import { repairContainer } from './repair.ts';

export function diffService(context: ServiceContext, service: DesiredService): void {
  const { add, applied, desired, index, warnings } = context;
  for (const name of service.strangers ?? [])
    if (findExternalContainer(index, name) === undefined)
      warnings.push(
        `service ${service.name} cannot start: container ${name}, whose namespace it shares, does not exist`,
      );
  const containers = context.containers.filter((container) => container.service === service.name);
  const { kept, leftovers, surplus } = chooseReplicas(context, service, containers);
  for (const container of leftovers) add('remove', 'leftover', identifyContainer(container));
  for (const container of surplus) add('remove', 'scaled-down', identifyContainer(container));

  context.kept.set(service.name, kept);
  const before = applied?.desired.services.find((candidate) => candidate.name === service.name);
  let isRecreated = false;
  for (const container of kept) {
    const reason = findRecreateReason(context, service, container, before);
    if (reason) {
      isRecreated = true;
      add('recreate', reason.cause, {
        ...identifyContainer(container),
        detail: reason.detail ?? '',
        fields: reason.fields ?? [],
      });
    } else repairContainer(context, service, container, before);
  }

  const missing = service.replicas - kept.length;
  if (missing > 0) {
    if (kept.length === 0) isRecreated = true;
    const cause: Cause =
      kept.length > 0 && before && before.replicas < service.replicas
        ? 'scaled-up'
        : before && before.replicas > 0
          ? 'container-missing'
          : before
            ? 'scaled-up'
            : 'new-service';
    // Compose numbers new replicas after the highest existing one.
    const last = Math.max(0, ...kept.map((container) => container.number));
    for (let added = 1; added <= missing; added++)
      add('create', cause, { service: service.name, name: getContainerName(desired, service, last + added) });
  }
  if (isRecreated) context.recreated.add(service.name);
}

/**
 * Applies `depends_on.restart` as Compose does: after a recreate or restart, but not after starting a stopped
 * dependency.
 */
export function restartDependents({ desired, kept, add }: ServiceContext, changes: readonly Change[]): void {
  const touched = new Set(
    changes.filter(({ repair }) => /^(create|recreate|start|restart)$/.test(repair)).map(({ service }) => service),
  );
  const restarted = new Set(
    changes.filter(({ repair }) => repair === 'recreate' || repair === 'restart').map(({ service }) => service),
  );
  for (const service of desired.services) {
    const rule = service.dependsOn.find((dependency) => dependency.restart && restarted.has(dependency.service));
    if (!rule || touched.has(service.name)) continue;
    for (const container of kept.get(service.name) ?? [])
      if (RUNNING.has(container.state))
        add('restart', 'dependency-anew', { ...identifyContainer(container), detail: rule.service });
  }
}

/** Chooses which containers of a service are its replicas. */
function chooseReplicas(context: ServiceContext, service: DesiredService, known: readonly ObservedContainer[]) {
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
