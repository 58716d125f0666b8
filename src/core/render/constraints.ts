// Replaces the placement constraints of services in a resolved project, so that a restored service starts where its data is.
import {
  getRawEntries,
  getRawField,
  mapSection,
  parseRawJson,
  type RawValue,
  rawEntry,
  stringifyRawJson,
} from './raw-json.ts';

function setField(object: RawValue | undefined, [key, ...rest]: readonly string[], leaf: RawValue): RawValue {
  if (key === undefined) return leaf;
  const value = setField(getRawField(object, key), rest, leaf);
  const others = getRawEntries(object).filter((entry) => entry.key !== key);
  return { kind: 'object', entries: [...others, rawEntry(key, value)] };
}

export function replaceConstraints(text: string, constraints: Readonly<Record<string, readonly string[]>>): string {
  const project = mapSection(parseRawJson(text), 'services', (service, name) => {
    if (!Object.hasOwn(constraints, name)) return service;
    return setField(service, ['deploy', 'placement', 'constraints'], parseRawJson(JSON.stringify(constraints[name])));
  });
  return stringifyRawJson(project);
}
