// What the container of a service should have: the recorded values if Windlass created it, or else the predicted ones.
import { getServiceDigest } from '../render/desired-digest.ts';
import { type CreatedRecord, findCreatedRecord } from '../state/created.ts';
import type { DesiredService, Resources } from '../state/desired.ts';
import { LABELS } from '../state/labels.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { DiffInput } from './context.ts';

type Records = Pick<DiffInput, 'created'>;

const findRecord = (
  { created }: Records,
  service: DesiredService,
  { configHash }: ObservedContainer,
): CreatedRecord | undefined =>
  findCreatedRecord(created, { service: service.name, digest: getServiceDigest(service), configHash });

/** Whether the container was created from the service's current definition. */
export function matchesDefinition(records: Records, service: DesiredService, container: ObservedContainer): boolean {
  if (findRecord(records, service, container)) return true;
  if (service.parents.length > 0) {
    // This service shares namespaces or volumes with other services, its parents. Compose's hash includes their
    // container IDs, so Windlass's own definition label is compared instead. The parents are checked separately.
    const label = container.labels[LABELS.definition];
    return service.definition === null || label === service.definition || label === getServiceDigest(service);
  }
  return container.configHash === service.hash || (service.otherHashes?.includes(container.configHash) ?? false);
}

/** Returns the declared limits, except those for which the container still has the value that the engine gave it. */
export function getExpectedResources(
  records: Records,
  service: DesiredService,
  container: ObservedContainer,
): Resources {
  const recorded = findRecord(records, service, container)?.resources;
  const actual = container.detail?.resources;
  if (!actual) return service.resources;
  const unchanged = Object.entries(actual).filter(([key, value]) => recorded?.[key as keyof Resources] === value);
  const rounded = isSameCpuLimit(service.resources.nanoCpus, actual.nanoCpus) ? { nanoCpus: actual.nanoCpus } : {};
  return { ...service.resources, ...rounded, ...Object.fromEntries(unchanged) };
}

/** Compose converts `cpus` in 32-bit floating point and truncates the result, whereas `docker update` is exact. */
const isSameCpuLimit = (declared: number, actual: number): boolean =>
  actual === declared || actual === Math.trunc(Math.fround(Math.fround(declared / 1e9) * 1e9));
