// Computes Compose's config-hash labels from the output of `docker compose config --format json`.
import { createHash } from 'node:crypto';
import { Fault } from '../fault.ts';

/** Increase this when the same text hashes differently. The applied state is then updated without a deploy. */
export const HASH_RECIPE = 1;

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

export interface ServiceHash {
  /** The hash without container IDs. It equals the label unless `needsIds` is set. */
  readonly hash: string;
  /** The hashed text: compact JSON without the fields that Compose omits, and with `$$` unescaped. */
  readonly text: string;
  /** The label depends on the parents' container IDs, so it must be computed with `hashWithIds`. */
  readonly needsIds: boolean;
  /** Services whose containers this one shares a namespace or volumes with. */
  readonly parents: readonly string[];
}

export interface Hashes {
  readonly services: ReadonlyMap<string, ServiceHash>;
  /** Hashes by Compose key. An external network has no label, so its hash is empty. */
  readonly networks: ReadonlyMap<string, string>;
  readonly volumes: ReadonlyMap<string, string>;
}

// No real Compose file is this deep. The limit keeps malicious input from overflowing the stack.
const MAX_DEPTH = 200;

const UNHASHED_FIELDS = new Set(['build', 'pull_policy', 'scale', 'depends_on', 'profiles']);
const NO_IDS: ReadonlyMap<string, string> = new Map();
const NAMESPACE_FIELDS = new Set(['network_mode', 'ipc', 'pid']);

/** Throws COMPOSE_FAILED when the text is not one JSON value. */
export function readRaw(text: string): RawValue {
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
  const readValue = (level: number): RawValue => {
    if (level > MAX_DEPTH) return fail();
    skipSpace();
    const first = text[offset];
    if (first === '{') {
      offset += 1;
      const entries: RawEntry[] = [];
      skipSpace();
      if (text[offset] === '}') {
        offset += 1;
        return { kind: 'object', entries };
      }
      for (;;) {
        skipSpace();
        const rawKey = readString();
        skipSpace();
        expect(':');
        const value = readValue(level + 1);
        entries.push({ key: decodeKey(rawKey, fail), rawKey, value });
        skipSpace();
        if (text[offset] === ',') {
          offset += 1;
          continue;
        }
        expect('}');
        return { kind: 'object', entries };
      }
    }
    if (first === '[') {
      offset += 1;
      const items: RawValue[] = [];
      skipSpace();
      if (text[offset] === ']') {
        offset += 1;
        return { kind: 'array', items };
      }
      for (;;) {
        items.push(readValue(level + 1));
        skipSpace();
        if (text[offset] === ',') {
          offset += 1;
          continue;
        }
        expect(']');
        return { kind: 'array', items };
      }
    }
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
export function writeRaw(value: RawValue): string {
  switch (value.kind) {
    case 'object':
      return `{${value.entries.map((entry) => `${entry.rawKey}:${writeRaw(entry.value)}`).join(',')}}`;
    case 'array':
      return `[${value.items.map(writeRaw).join(',')}]`;
    case 'scalar':
      return value.raw;
  }
}

/** Returns undefined if the key is absent or `value` is not an object. */
export function fieldOf(value: RawValue | undefined, key: string): RawValue | undefined {
  return entriesOf(value).find((entry) => entry.key === key)?.value;
}

/** Returns an empty list if `value` is not an object. */
export function entriesOf(value: RawValue | undefined): readonly RawEntry[] {
  return value?.kind === 'object' ? value.entries : [];
}

/** Throws COMPOSE_FAILED when `text` is not the JSON of a project. */
export function hashesOf(text: string): Hashes {
  return hashesOfRaw(readRaw(text));
}

export function hashesOfRaw(project: RawValue): Hashes {
  if (project.kind !== 'object') {
    throw new Fault('COMPOSE_FAILED', 'the output of docker compose config is not a JSON object');
  }
  const services = new Map<string, ServiceHash>();
  for (const { key, value } of entriesOf(fieldOf(project, 'services'))) services.set(key, hashService(value));
  const networks = new Map<string, string>();
  for (const { key, value } of entriesOf(fieldOf(project, 'networks'))) networks.set(key, hashNetwork(value));
  const volumes = new Map<string, string>();
  for (const { key, value } of entriesOf(fieldOf(project, 'volumes'))) volumes.set(key, hashVolume(value));
  return { services, networks, volumes };
}

/**
 * Computes the label of a service that shares namespaces or volumes with other services. `ids` maps each parent to the
 * ID of its first container by name. Returns null while a parent has no container.
 */
export function hashWithIds(service: ServiceHash, ids: ReadonlyMap<string, string>): string | null {
  if (!service.needsIds) return service.hash;
  let complete = true;
  const getId = (name: string): string => {
    const id = ids.get(name);
    if (id === undefined) complete = false;
    return id ?? '';
  };
  const substituted = entriesOf(readRaw(service.text)).map((entry): RawEntry => {
    if (NAMESPACE_FIELDS.has(entry.key)) {
      const parent = parseNamespaceParent(entry.value);
      return parent === null ? entry : { ...entry, value: rawString(`container:${getId(parent)}`) };
    }
    if (entry.key === 'volumes_from' && entry.value.kind === 'array') {
      const items = entry.value.items.map((item) => {
        const source = parseVolumesFrom(item);
        if (source === null) return item;
        return rawString(source.kind === 'service' ? getId(source.name) : source.name);
      });
      return { ...entry, value: { kind: 'array', items } };
    }
    return entry;
  });
  return complete ? sha256(writeRaw({ kind: 'object', entries: substituted })) : null;
}

function hashService(service: RawValue): ServiceHash {
  const entries: RawEntry[] = [];
  const parents = new Set<string>();
  let needsIds = false;
  for (const entry of entriesOf(service)) {
    if (UNHASHED_FIELDS.has(entry.key)) continue;
    if (entry.key === 'deploy' && entry.value.kind === 'object') {
      const kept = entry.value.entries.filter((inner) => inner.key !== 'replicas');
      entries.push({ ...entry, value: { kind: 'object', entries: kept } });
      continue;
    }
    if (NAMESPACE_FIELDS.has(entry.key)) {
      const parent = parseNamespaceParent(entry.value);
      if (parent !== null) parents.add(parent);
    }
    if (entry.key === 'volumes_from' && entry.value.kind === 'array') {
      for (const item of entry.value.items) {
        const source = parseVolumesFrom(item);
        if (source?.kind === 'service') parents.add(source.name);
        // Compose also drops the access mode of an external container before it hashes.
        if (source !== null) needsIds = true;
      }
    }
    entries.push(entry);
  }
  const text = unescapeDollars(writeRaw({ kind: 'object', entries }));
  const found = { hash: sha256(text), text, needsIds: needsIds || parents.size > 0, parents: [...parents] };
  // Compose hashes an external container by name, so no IDs are needed.
  return needsIds && parents.size === 0
    ? { ...found, hash: hashWithIds(found, NO_IDS) ?? found.hash, needsIds: false }
    : found;
}

function hashNetwork(network: RawValue): string {
  return isExternal(network) ? '' : sha256(unescapeDollars(writeRaw(network)));
}

// Compose fills in the default driver before it hashes, and the driver is written right after the name.
function hashVolume(volume: RawValue): string {
  if (isExternal(volume)) return '';
  const entries = entriesOf(volume);
  const driver = fieldOf(volume, 'driver');
  if (driver !== undefined && !(driver.kind === 'scalar' && driver.raw === '""')) {
    return sha256(unescapeDollars(writeRaw(volume)));
  }
  const rest = entries.filter((entry) => entry.key !== 'driver');
  const after = rest.findIndex((entry) => entry.key === 'name') + 1;
  const filled = [
    ...rest.slice(0, after),
    { key: 'driver', rawKey: '"driver"', value: rawString('local') },
    ...rest.slice(after),
  ];
  return sha256(unescapeDollars(writeRaw({ kind: 'object', entries: filled })));
}

function isExternal(value: RawValue): boolean {
  const external = fieldOf(value, 'external');
  return external?.kind === 'scalar' && external.raw === 'true';
}

function parseNamespaceParent(value: RawValue): string | null {
  const mode = asString(value);
  return mode?.startsWith('service:') ? mode.slice('service:'.length) : null;
}

// `service`, `service:ro` or `container:name:ro`; the access mode is not part of the label.
function parseVolumesFrom(value: RawValue): { readonly kind: 'service' | 'container'; readonly name: string } | null {
  const parts = asString(value)?.split(':');
  if (parts?.[0] === undefined) return null;
  return parts[0] === 'container' ? { kind: 'container', name: parts[1] ?? '' } : { kind: 'service', name: parts[0] };
}

function asString(value: RawValue): string | null {
  return value.kind === 'scalar' && value.raw.startsWith('"') ? JSON.parse(value.raw) : null;
}

function rawString(value: string): RawValue {
  return { kind: 'scalar', raw: JSON.stringify(value) };
}

// `config` doubles every `$` so that its output can be parsed again, but Compose hashes the unescaped value.
function unescapeDollars(text: string): string {
  return text.replace(/\$\$/g, () => '$');
}

function decodeKey(rawKey: string, fail: () => never): string {
  try {
    return JSON.parse(rawKey);
  } catch {
    return fail();
  }
}

function sha256(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}
