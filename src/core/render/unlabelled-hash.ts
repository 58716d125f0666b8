// Hashes a service's definition without the labels from its Compose file, which tells when only those have changed.
//
// A rehearsal's temporary stack gets no labels, so rehearsing such a change would prove nothing. The fields that a plan
// shows are shortened and masked, and cannot prove that nothing else has changed.
import type { DesiredService } from '../state/desired.ts';
import { LABELS } from '../state/labels.ts';
import { hashRawProject } from './config-hash.ts';
import { mapField, mapSection, type RawValue } from './raw-json.ts';

/** These labels stand for inputs of the container, such as its mounted files, or tie a Swarm service to its stack. */
export const isInputLabel = (key: string): boolean =>
  key === LABELS.content || key === LABELS.build || key.startsWith('com.docker.stack.');

export const getUnlabelledHash = ({ hash, unlabelledHash }: DesiredService): string => unlabelledHash ?? hash;

function withoutLabels(definition: RawValue): RawValue {
  if (definition.kind !== 'object') return definition;
  const entries = definition.entries.flatMap((entry) => {
    if (entry.key !== 'labels' || entry.value.kind !== 'object') return entry;
    const kept = entry.value.entries.filter(({ key }) => isInputLabel(key));
    return kept.length === 0 ? [] : { ...entry, value: { ...entry.value, entries: kept } };
  });
  return { kind: 'object', entries };
}

/** Returns the config hashes that the services of Compose's output would have without their labels, by name. */
export function hashWithoutLabels(project: RawValue): ReadonlyMap<string, string> {
  const stripped = mapSection(project, 'services', (service) =>
    mapField(withoutLabels(service), 'deploy', withoutLabels),
  );
  return new Map([...hashRawProject(stripped).services].map(([name, { hash }]) => [name, hash]));
}
