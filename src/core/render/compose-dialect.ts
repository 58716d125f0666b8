// Translates resolved models between Compose versions. Windlass works with the spelling of Compose 2, so that its
// digests do not depend on the version that resolved a project.
import {
  getRawEntries,
  getRawField,
  mapField,
  mapMounts,
  mapSection,
  parseRawJson,
  type RawValue,
  rawEntry,
  stringifyRawJson,
  withoutFields,
} from './raw-json.ts';

const CREATE_HOST_PATH = 'create_host_path';

/** Compose 2 omits `create_host_path` when it is false, and Compose 5 when it is true. */
export type ComposeDialect = 'compose2' | 'compose5';

/** Converts the output of `docker compose config --format json` to the spelling of Compose 2. */
export function toCanonicalModel(output: string, dialect: ComposeDialect): string {
  if (dialect === 'compose2') return output;
  const model = convertBinds(parseRawJson(output), true);
  // `label_file` is dropped, because Compose has already merged the labels of those files into `labels`.
  return stringifyRawJson(mapSection(model, 'services', (service) => withoutFields(service, ['label_file'])));
}

/** Converts a canonical model to the spelling of Compose 5. */
export const toLaterDialect = (model: RawValue): RawValue => convertBinds(model, false);

const convertBinds = (model: RawValue, spelled: boolean): RawValue =>
  mapMounts(model, (mount) => mapField(mount, 'bind', (bind) => swapCreateHostPath(bind, spelled)));

/**
 * Converts a bind's `create_host_path` to the other Compose version, which writes the key only if its value is
 * `spelled`. In the input, a missing key means that same value.
 */
function swapCreateHostPath(bind: RawValue, spelled: boolean): RawValue {
  const current = getRawField(bind, CREATE_HOST_PATH);
  if (current?.kind === 'scalar')
    return current.raw === String(spelled) ? bind : withoutFields(bind, [CREATE_HOST_PATH]);
  const entries = getRawEntries(bind);
  const added = rawEntry(CREATE_HOST_PATH, { kind: 'scalar', raw: String(spelled) });
  // The key order is hashed, and Compose writes only `recursive` after this key.
  const next = entries.findIndex(({ key }) => key === 'recursive');
  return { kind: 'object', entries: entries.toSpliced(next < 0 ? entries.length : next, 0, added) };
}
