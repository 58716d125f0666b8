// Reads and edits JSON without changing key order or the text of scalars, because Compose hashes both.
import { Fault } from '../fault.ts';

export interface RawEntry {
  readonly key: string;
  /** The key as it is spelled in the text, with its quotes. */
  readonly rawKey: string;
  readonly value: RawValue;
}

/** A JSON value that keeps the key order and the source text of scalars. */
export type RawValue =
  | { readonly kind: 'object'; readonly entries: readonly RawEntry[] }
  | { readonly kind: 'array'; readonly items: readonly RawValue[] }
  | { readonly kind: 'scalar'; readonly raw: string };

// No real Compose file is this deep. The limit keeps malicious input from overflowing the stack.
const MAX_DEPTH = 200;

/** Throws COMPOSE_FAILED when the text is not one JSON value. */
export function parseRawJson(text: string): RawValue {
  let offset = 0;

  const fail = (): never => {
    throw new Fault('COMPOSE_FAILED', `the output of docker compose config is not JSON at character ${offset}`);
  };
  const skipSpace = (): void => {
    for (;;) {
      const code = text.charCodeAt(offset);
      if (code !== 0x20 && code !== 0x0a && code !== 0x0d && code !== 0x09) return;
      offset += 1;
    }
  };
  const expect = (character: string): void => {
    if (text[offset] !== character) fail();
    offset += 1;
  };
  const readMatch = (pattern: RegExp): string => {
    pattern.lastIndex = offset;
    const found = pattern.exec(text)?.[0];
    if (found === undefined) return fail();
    offset += found.length;
    return found;
  };
  const readString = (): string => {
    const start = offset;
    expect('"');
    for (;;) {
      const code = text.charCodeAt(offset);
      if (Number.isNaN(code) || code < 0x20) return fail();
      offset += code === 0x5c ? 2 : 1;
      if (code === 0x22) return text.slice(start, offset);
    }
  };
  /** Reads from an opening bracket to its closing one. */
  const readList = <Item>(closing: string, readItem: () => Item): Item[] => {
    const items: Item[] = [];
    offset += 1;
    skipSpace();
    while (text[offset] !== closing) {
      if (items.length > 0) expect(',');
      items.push(readItem());
      skipSpace();
    }
    offset += 1;
    return items;
  };
  const readEntry = (level: number): RawEntry => {
    skipSpace();
    const rawKey = readString();
    skipSpace();
    expect(':');
    const value = readValue(level);
    return { key: decodeKey(rawKey, fail), rawKey, value };
  };
  const readValue = (level: number): RawValue => {
    if (level > MAX_DEPTH) return fail();
    skipSpace();
    const first = text[offset];
    if (first === '{') return { kind: 'object', entries: readList('}', () => readEntry(level + 1)) };
    if (first === '[') return { kind: 'array', items: readList(']', () => readValue(level + 1)) };
    if (first === '"') return { kind: 'scalar', raw: readString() };
    return { kind: 'scalar', raw: readMatch(/true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y) };
  };

  const value = readValue(0);
  skipSpace();
  if (offset !== text.length) fail();
  return value;
}

/** Converts to a plain JavaScript value, which loses key order and number formatting. */
export function toJs(value: RawValue): unknown {
  switch (value.kind) {
    case 'object':
      return Object.fromEntries(value.entries.map((entry) => [entry.key, toJs(entry.value)]));
    case 'array':
      return value.items.map(toJs);
    case 'scalar':
      return JSON.parse(value.raw);
  }
}

/** Writes compact JSON with the original text of keys and scalars. */
export function stringifyRawJson(value: RawValue): string {
  switch (value.kind) {
    case 'object':
      return `{${value.entries.map((entry) => `${entry.rawKey}:${stringifyRawJson(entry.value)}`).join(',')}}`;
    case 'array':
      return `[${value.items.map(stringifyRawJson).join(',')}]`;
    case 'scalar':
      return value.raw;
  }
}

/** Returns undefined if the key is absent or `value` is not an object. */
export function getRawField(value: RawValue | undefined, key: string): RawValue | undefined {
  return getRawEntries(value).find((entry) => entry.key === key)?.value;
}

/** Returns an empty list if `value` is not an object. */
export function getRawEntries(value: RawValue | undefined): readonly RawEntry[] {
  return value?.kind === 'object' ? value.entries : [];
}

/** Returns a field as a plain JavaScript value, or undefined if it is absent. */
export function readRawField(value: RawValue, key: string): unknown {
  const field = getRawField(value, key);
  return field && toJs(field);
}

export const rawEntry = (key: string, value: RawValue): RawEntry => ({ key, rawKey: JSON.stringify(key), value });

export function rawString(value: string): RawValue {
  return { kind: 'scalar', raw: JSON.stringify(value) };
}

function decodeKey(rawKey: string, fail: () => never): string {
  try {
    return JSON.parse(rawKey);
  } catch {
    return fail();
  }
}

export function mapEntries(value: RawValue, change: (entry: RawEntry) => RawEntry): RawValue {
  return value.kind === 'object' ? { kind: 'object', entries: value.entries.map(change) } : value;
}

export const mapItems = (value: RawValue, change: (item: RawValue) => RawValue): RawValue =>
  value.kind === 'array' ? { kind: 'array', items: value.items.map(change) } : value;

export const mapField = (value: RawValue, key: string, change: (field: RawValue) => RawValue): RawValue =>
  mapEntries(value, (entry) => (entry.key === key ? { ...entry, value: change(entry.value) } : entry));

/** Changes each value of the map `section`, such as the `services` of a project or the `labels` of a service. */
export const mapSection = (
  owner: RawValue,
  section: string,
  change: (value: RawValue, key: string) => RawValue,
): RawValue =>
  mapField(owner, section, (all) => mapEntries(all, (entry) => ({ ...entry, value: change(entry.value, entry.key) })));

/** Changes each entry in the `volumes` of a project's services. */
export const mapMounts = (project: RawValue, change: (mount: RawValue) => RawValue): RawValue =>
  mapSection(project, 'services', (service) => mapField(service, 'volumes', (mounts) => mapItems(mounts, change)));

export const withoutFields = (value: RawValue, keys: readonly string[]): RawValue =>
  value.kind === 'object' ? { kind: 'object', entries: value.entries.filter(({ key }) => !keys.includes(key)) } : value;
