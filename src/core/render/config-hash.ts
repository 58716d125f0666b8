// Computes Compose's config-hash labels from the output of `docker compose config --format json`.

import { sha256Hex } from '../archive/canonical-json.ts';
import { unescapeDollars } from '../compose/project.ts';
import { Fault } from '../fault.ts';
import {
  getRawEntries,
  getRawField,
  parseRawJson,
  type RawEntry,
  type RawValue,
  rawEntry,
  rawString,
  stringifyRawJson,
  withoutFields,
} from './raw-json.ts';

/** Increase this when the same text hashes differently. The applied state is then updated without a deploy. */
export const HASH_RECIPE = 1;

export interface ServiceHash {
  /** The hash without container IDs. It equals the label unless `needsIds` is set. */
  readonly hash: string;
  /** The hashed text: compact JSON without the fields that Compose omits, and with `$$` unescaped. */
  readonly text: string;
  /**
   * Whether the config-hash label depends on the container IDs of `parents`. It must then be computed with
   * `hashWithIds`.
   */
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

const UNHASHED_FIELDS = new Set(['build', 'pull_policy', 'scale', 'depends_on', 'profiles']);
const NO_IDS: ReadonlyMap<string, string> = new Map();
const NAMESPACE_FIELDS = new Set(['network_mode', 'ipc', 'pid']);

/** Throws COMPOSE_FAILED when `text` is not the JSON of a project. */
export function hashProject(text: string): Hashes {
  return hashRawProject(parseRawJson(text));
}

export function hashRawProject(project: RawValue): Hashes {
  if (project.kind !== 'object') {
    throw new Fault('COMPOSE_FAILED', 'the output of docker compose config is not a JSON object');
  }
  const hashSection = <Hash>(section: string, hash: (value: RawValue) => Hash): ReadonlyMap<string, Hash> =>
    new Map(getRawEntries(getRawField(project, section)).map(({ key, value }) => [key, hash(value)]));
  return {
    services: hashSection('services', hashService),
    networks: hashSection('networks', hashNetwork),
    volumes: hashSection('volumes', hashVolume),
  };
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
  const substituted = getRawEntries(parseRawJson(service.text)).map((entry): RawEntry => {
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
  return complete ? sha256Hex(stringifyRawJson({ kind: 'object', entries: substituted })) : null;
}

function hashService(service: RawValue): ServiceHash {
  const entries: RawEntry[] = [];
  const parents = new Set<string>();
  let needsIds = false;
  for (const entry of getRawEntries(service)) {
    if (UNHASHED_FIELDS.has(entry.key)) continue;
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
    entries.push(entry.key === 'deploy' ? { ...entry, value: withoutFields(entry.value, ['replicas']) } : entry);
  }
  const text = unescapeDollars(stringifyRawJson({ kind: 'object', entries }));
  const found = { hash: sha256Hex(text), text, needsIds: needsIds || parents.size > 0, parents: [...parents] };
  // Compose hashes an external container by name, so no IDs are needed.
  return needsIds && parents.size === 0
    ? { ...found, hash: hashWithIds(found, NO_IDS) ?? found.hash, needsIds: false }
    : found;
}

function hashNetwork(network: RawValue): string {
  return isExternal(network) ? '' : sha256Hex(unescapeDollars(stringifyRawJson(network)));
}

// Compose fills in the default driver before it hashes, and the driver is written right after the name.
function hashVolume(volume: RawValue): string {
  if (isExternal(volume)) return '';
  const entries = getRawEntries(volume);
  const driver = getRawField(volume, 'driver');
  if (driver !== undefined && !(driver.kind === 'scalar' && driver.raw === '""')) {
    return sha256Hex(unescapeDollars(stringifyRawJson(volume)));
  }
  const rest = entries.filter((entry) => entry.key !== 'driver');
  const after = rest.findIndex((entry) => entry.key === 'name') + 1;
  const filled = rest.toSpliced(after, 0, rawEntry('driver', rawString('local')));
  return sha256Hex(unescapeDollars(stringifyRawJson({ kind: 'object', entries: filled })));
}

function isExternal(value: RawValue): boolean {
  const external = getRawField(value, 'external');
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

/** Whether the definition of a network or volume has more than a name, such as a subnet or driver options. */
export function hasOptions(
  kind: 'network' | 'volume',
  { name, hash }: { readonly name: string; readonly hash: string },
): boolean {
  const bare = hashProject(JSON.stringify({ networks: { bare: { name, ipam: {} } }, volumes: { bare: { name } } }));
  return hash !== bare[`${kind}s`].get('bare');
}
