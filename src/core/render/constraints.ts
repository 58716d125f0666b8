// Replaces the placement constraints of services in a resolved project, so that a restored service starts where its data is.
import {
  getRawEntries,
  getRawField,
  mapEntries,
  mapField,
  parseRawJson,
  type RawValue,
  stringifyRawJson,
} from './raw-json.ts';

function setField(object: RawValue | undefined, [key, ...rest]: readonly string[], leaf: RawValue): RawValue {
  if (key === undefined) return leaf;
  const value = setField((object && getRawField(object, key)) ?? undefined, rest, leaf);
  const others = getRawEntries(object).filter((entry) => entry.key !== key);
  return { kind: 'object', entries: [...others, { key, rawKey: JSON.stringify(key), value }] };
}

export function replaceConstraints(text: string, constraints: Readonly<Record<string, readonly string[]>>): string {
  const project = mapField(parseRawJson(text), 'services', (all) =>
    mapEntries(all, (service) => {
      if (!Object.hasOwn(constraints, service.key)) return service;
      const list = parseRawJson(JSON.stringify(constraints[service.key]));
      return { ...service, value: setField(service.value, ['deploy', 'placement', 'constraints'], list) };
    }),
  );
  return stringifyRawJson(project);
}
