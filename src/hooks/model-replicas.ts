// Overrides the replica count of one service in a Compose model.
import { Fault } from '../core/fault.ts';
import { getRawField, parseRawJson, type RawEntry, type RawValue, stringifyRawJson } from '../core/render/raw-json.ts';
import type { Model } from '../core/state/desired.ts';

/** Edits the raw text, because Compose's config hash depends on how values are written. It excludes replica counts. */
export function withReplicas(model: Model, service: string, count: number): Model {
  const raw: RawValue = { kind: 'scalar', raw: String(count) };
  const root = parseRawJson(model.text);
  const definition = getRawField(getRawField(root, 'services'), service);
  if (definition === undefined) throw new Fault('HOOK_FAILED', `the stack has no service ${service}`);
  const scaled =
    getRawField(definition, 'deploy') === undefined
      ? withField(definition, 'scale', raw)
      : withField(definition, 'deploy', withField(getRawField(definition, 'deploy')!, 'replicas', raw));
  const services = withField(getRawField(root, 'services')!, service, scaled);
  return { ...model, text: stringifyRawJson(withField(root, 'services', services)) };
}

function withField(value: RawValue, key: string, field: RawValue): RawValue {
  if (value.kind !== 'object') throw new Error(`cannot set ${key}: its parent is not an object`);
  const entry: RawEntry = { key, rawKey: JSON.stringify(key), value: field };
  const index = value.entries.findIndex((candidate) => candidate.key === key);
  const entries =
    index < 0 ? [...value.entries, entry] : value.entries.with(index, { ...value.entries[index]!, value: field });
  return { ...value, entries };
}
