// Stores the config hash and limits that containers really got.
import type { Change } from '../core/diff/change.ts';
import { getServiceDigest } from '../core/render/desired-digest.ts';
import { mergeCreatedRecords } from '../core/state/created.ts';
import type { CreatedContainer, Desired, Resources } from '../core/state/desired.ts';
import type { ObservedContainer } from '../core/state/observed.ts';
import type { State } from './state.ts';

/** `containers` are all containers of the project after an `up` with the model of `desired`. */
export function recordCreated(state: State, desired: Desired, containers: readonly CreatedContainer[]): void {
  const added = containers.flatMap(({ service, configHash, resources, isNew }) => {
    const definition = desired.services.find(({ name }) => name === service);
    return isNew && definition ? [{ service, digest: getServiceDigest(definition), configHash, resources }] : [];
  });
  if (added.length === 0) return;
  const { createdContainers } = state.stack;
  createdContainers.put(
    desired.stack,
    mergeCreatedRecords(createdContainers.get(desired.stack) ?? [], added, containers),
  );
}

/**
 * Records the limits that are still unset after an update, as on a kernel without the memory cgroup. Only an adopted
 * container needs this. Any other difference stays drift.
 */
export function recordDroppedLimits(
  state: State,
  desired: Desired,
  applied: readonly Change[],
  containers: readonly ObservedContainer[],
): void {
  const updated = new Set(applied.filter(({ repair }) => repair === 'update').map(({ id }) => id));
  const observed = containers.map(({ id, service, configHash, detail }): CreatedContainer => {
    const declared = desired.services.find(({ name }) => name === service)?.resources;
    const resources = detail?.resources ?? null;
    const isNew = updated.has(id) && declared !== undefined && resources !== null && lacksLimits(declared, resources);
    return { service, configHash, resources, isNew };
  });
  recordCreated(state, desired, observed);
}

function lacksLimits(declared: Resources, actual: Resources): boolean {
  const differing = (Object.keys(declared) as (keyof Resources)[]).filter((key) => declared[key] !== actual[key]);
  return differing.length > 0 && differing.every((key) => !actual[key]);
}
