// Adds Windlass's labels to the output of `docker compose config`, which saves a second run of Compose with an override
// file. The result must equal that run's, including the key order, which is hashed. Where that order is not certain,
// the work is left to Compose.
import {
  getRawEntries,
  getRawField,
  mapSection,
  parseRawJson,
  type RawValue,
  rawEntry,
  stringifyRawJson,
} from './raw-json.ts';

/** Compose writes these keys in this order, and `labels` directly after them. */
const KEYS_BEFORE_LABELS: ReadonlySet<string> = new Set(['image', 'init', 'ipc', 'isolation']);
/** Compose merges labels as a list of `key=value`, in which some other keys would change. */
const PLAIN_KEY = /^[\w./@:[\]-]+$/;

const hasOnlyKey = (value: RawValue, name: string): boolean => getRawEntries(value).every(({ key }) => key === name);

/** `override` comes from `buildLabelOverride`. Returns null if Compose must apply it. */
export function insertLabels(output: string, override: string): string | null {
  const additions = parseRawJson(override);
  if (!hasOnlyKey(additions, 'services')) return null;
  const project = parseRawJson(output);
  const labeled = new Map<string, RawValue>();
  for (const { key: name, value: addition } of getRawEntries(getRawField(additions, 'services'))) {
    const service = getRawField(getRawField(project, 'services'), name);
    const merged = hasOnlyKey(addition, 'labels') && addLabels(service, getRawField(addition, 'labels'));
    if (!merged) return null;
    labeled.set(name, merged);
  }
  return stringifyRawJson(mapSection(project, 'services', (service, name) => labeled.get(name) ?? service));
}

function addLabels(service: RawValue | undefined, added: RawValue | undefined): RawValue | null {
  const existing = getRawEntries(getRawField(service, 'labels'));
  if (!existing.every(({ key }) => PLAIN_KEY.test(key))) return null;
  const fields = getRawEntries(service).filter(({ key }) => key !== 'labels');
  const previous = fields.findLastIndex(({ key }) => KEYS_BEFORE_LABELS.has(key));
  if (previous < 0) return null;
  const byKey = new Map([...existing, ...getRawEntries(added)].map((label) => [label.key, label]));
  const entries = [...byKey.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
  const labels = rawEntry('labels', { kind: 'object', entries });
  return { kind: 'object', entries: fields.toSpliced(previous + 1, 0, labels) };
}
