// Translates resolved models between Compose versions. Windlass works with the spelling of Compose 2, so that its
// digests do not depend on the version that resolved a project.
import {
  getRawEntries,
  getRawField,
  mapEntries,
  mapField,
  mapItems,
  parseRawJson,
  type RawEntry,
  type RawValue,
  stringifyRawJson,
} from './raw-json.ts';

const CREATE_HOST_PATH = 'create_host_path';

/** Compose 2 omits `create_host_path` when it is false, and Compose 5 when it is true. */
export type ComposeDialect = 'compose2' | 'compose5';

/** Converts the output of `docker compose config --format json` to the spelling of Compose 2. */
export function toCanonicalModel(output: string, dialect: ComposeDialect): string {
  if (dialect === 'compose2') return output;
  return stringifyRawJson(
    mapServices(parseRawJson(output), (service) =>
      // `label_file` is dropped, because Compose has already merged the labels of those files into `labels`.
      withoutField(
        mapBinds(service, (bind) => swapCreateHostPath(bind, true)),
        'label_file',
      ),
    ),
  );
}

/** Converts a canonical model to the spelling of Compose 5. */
export const toLaterDialect = (model: RawValue): RawValue =>
  mapServices(model, (service) => mapBinds(service, (bind) => swapCreateHostPath(bind, false)));

const mapServices = (model: RawValue, change: (service: RawValue) => RawValue): RawValue =>
  mapField(model, 'services', (services) =>
    mapEntries(services, (service) => ({ ...service, value: change(service.value) })),
  );

const mapBinds = (service: RawValue, change: (bind: RawValue) => RawValue): RawValue =>
  mapField(service, 'volumes', (volumes) => mapItems(volumes, (volume) => mapField(volume, 'bind', change)));

/**
 * Converts a bind's `create_host_path` to the other Compose version, which writes the key only if its value is
 * `spelled`. In the input, a missing key means that same value.
 */
function swapCreateHostPath(bind: RawValue, spelled: boolean): RawValue {
  const current = getRawField(bind, CREATE_HOST_PATH);
  if (current?.kind === 'scalar') return current.raw === String(spelled) ? bind : withoutField(bind, CREATE_HOST_PATH);
  const entries = getRawEntries(bind);
  const added: RawEntry = {
    key: CREATE_HOST_PATH,
    rawKey: JSON.stringify(CREATE_HOST_PATH),
    value: { kind: 'scalar', raw: String(spelled) },
  };
  // The key order is hashed, and Compose writes only `recursive` after this key.
  const next = entries.findIndex(({ key }) => key === 'recursive');
  return { kind: 'object', entries: entries.toSpliced(next < 0 ? entries.length : next, 0, added) };
}

const withoutField = (value: RawValue, name: string): RawValue =>
  value.kind === 'object' ? { kind: 'object', entries: value.entries.filter(({ key }) => key !== name) } : value;
