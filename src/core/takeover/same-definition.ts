// Tells whether a container was created from a service's definition, apart from the labels that Windlass adds to it.
import { toLaterDialect } from '../render/compose-dialect.ts';
import { hashRawProject, hashWithIds } from '../render/config-hash.ts';
import { getRawEntries, mapField, type RawValue, rawString } from '../render/raw-json.ts';
import { LABELS } from '../state/labels.ts';
import type { ObservedContainer } from '../state/observed.ts';

const OWN_LABELS: readonly string[] = [LABELS.content, LABELS.definition];

/** `containers` are those of the whole project, because Compose hashes the IDs of shared namespaces. */
export function hasSameDefinition(
  model: RawValue,
  container: ObservedContainer,
  containers: readonly ObservedContainer[],
): boolean {
  const relabeled = mapField(model, 'services', (services) =>
    mapField(services, container.service, (service) => withLabelsOf(container, service)),
  );
  // Compose uses the ID of each service's first container. The order is reversed, because a Map keeps the last entry.
  const ids = new Map(
    containers.toSorted((a, b) => (a.name < b.name ? 1 : -1)).map(({ service, id }) => [service, id]),
  );
  return [relabeled, toLaterDialect(relabeled)].some((project) => {
    const hash = hashRawProject(project).services.get(container.service);
    return hash !== undefined && hashWithIds(hash, ids) === container.configHash;
  });
}

function withLabelsOf({ labels }: ObservedContainer, service: RawValue): RawValue {
  const entries = getRawEntries(service).flatMap((field) => {
    if (field.key !== 'labels') return [field];
    const kept = getRawEntries(field.value).flatMap((label) => {
      if (!OWN_LABELS.includes(label.key)) return [label];
      const value = labels[label.key];
      return value === undefined ? [] : [{ ...label, value: rawString(value) }];
    });
    return kept.length === 0 ? [] : [{ ...field, value: { kind: 'object', entries: kept } as const }];
  });
  return { kind: 'object', entries };
}
