// Modifies a resolved project for a restore, clone or drill: different volumes, folders or ports, or full isolation.
// It edits the output of `docker compose config` as raw JSON, so that the hashes still match Compose's.
import { entriesOf, fieldOf, type RawEntry, type RawValue, readRaw, toJs, writeRaw } from './config-hash.ts';

/**
 * Where a stack's data is since its last restore. Volumes and folders that are not listed stay where Compose puts them.
 */
export interface Generation {
  /** Maps a volume's Compose key to its name on the engine. */
  readonly volumes: Readonly<Record<string, string>>;
  /**
   * Maps a mounted folder to its replacement. Relative paths start at the stack's tree; a replacement may be absolute.
   */
  readonly folders: Readonly<Record<string, string>>;
}

export interface Variant {
  /**
   * Replaces the published ports, by service. A single number changes only the host port of the service's one mapping.
   */
  readonly ports?: Readonly<Record<string, readonly string[]>>;
  /** Drops published ports and container names, so that the project can run next to the original. */
  readonly isolated?: boolean;
  /**
   * Sandboxes the project with private internal networks, private volumes and no host folders. It keeps the networks of
   * the listed projects, which are its sandboxed providers.
   */
  readonly enclosed?: readonly string[];
  /** Overrides the stored generation. */
  readonly generation?: Generation;
}

/**
 * Removes the ports and container names that the variant replaces or drops. Returns null if the variant affects
 * neither.
 */
export function withoutPorts(text: string, { ports = {}, isolated = false }: Variant): string | null {
  const services = new Set(Object.keys(ports));
  if (services.size === 0 && !isolated) return null;
  const isDropped = (key: string, service: string): boolean =>
    (key === 'ports' && (isolated || services.has(service))) || (key === 'container_name' && isolated);
  const project = mapField(readRaw(text), 'services', (all) =>
    mapEntries(all, (service) => ({
      ...service,
      value: {
        kind: 'object',
        entries: entriesOf(service.value).filter(({ key }) => !isDropped(key, service.key)),
      },
    })),
  );
  return writeRaw(project);
}

/** Service keys that expose a container or let it affect others: names, proxy labels, log shipping and host access. */
const UNSAFE_SERVICE_KEYS = new Set([
  ...['ports', 'container_name', 'labels', 'logging', 'external_links', 'volumes_from', 'mac_address', 'annotations'],
  ...['pid', 'ipc', 'uts', 'userns_mode', 'cgroup', 'cgroup_parent', 'privileged', 'devices', 'device_cgroup_rules'],
  ...['gpus', 'use_api_socket', 'provider'],
]);
const SAFE_NETWORK_MODES = /^(?:none$|service:)/;

/** Applies `Variant.enclosed`. `directory` is the folder of the project's files, as it appears in `text`. */
export function enclose(text: string, projects: readonly string[], directory: string): string {
  let project = readRaw(text);
  const getName = (entry: RawEntry): string => {
    const name = fieldOf(entry.value, 'name');
    return name ? String(toJs(name)) : entry.key;
  };
  const projectName = fieldOf(project, 'name');
  const prefix = projectName ? String(toJs(projectName)) : '';
  const isProviderNetwork = (entry: RawEntry): boolean =>
    projects.some((provider) => getName(entry).startsWith(`${provider}_`));
  const object = (fields: Readonly<Record<string, RawValue>>): RawValue => ({
    kind: 'object',
    entries: Object.entries(fields).map(([key, value]) => ({ key, rawKey: JSON.stringify(key), value })),
  });
  const network = (key: string): RawEntry => ({
    key,
    rawKey: JSON.stringify(key),
    value: object({ name: rawString(`${prefix}_${key}`), internal: { kind: 'scalar', raw: 'true' } }),
  });
  const networks = entriesOf(fieldOf(project, 'networks')).map((entry) =>
    isProviderNetwork(entry) ? entry : network(entry.key),
  );
  // Otherwise Compose would create a default network with outside access for services that list none.
  if (!networks.some((entry) => entry.key === 'default')) networks.push(network('default'));
  const rest = entriesOf(project).filter(({ key }) => key !== 'networks');
  project = {
    kind: 'object',
    entries: [...rest, { key: 'networks', rawKey: '"networks"', value: { kind: 'object', entries: networks } }],
  };
  project = mapField(project, 'volumes', (all) =>
    mapEntries(all, (volume) => ({ ...volume, value: object({ name: rawString(`${prefix}_${volume.key}`) }) })),
  );
  const isInside = (mount: RawValue): boolean => {
    const field = (key: string): string => {
      const found = fieldOf(mount, key);
      return found ? String(toJs(found)) : '';
    };
    if (field('type') !== 'bind') return ['volume', 'tmpfs'].includes(field('type'));
    const source = field('source');
    return source.startsWith(`${directory}/`) && !source.split('/').includes('..');
  };
  project = mapField(project, 'services', (all) =>
    mapEntries(all, (service) => {
      const isBuilt = fieldOf(service.value, 'build') !== undefined;
      const entries = entriesOf(service.value).filter(
        ({ key, value }) =>
          !UNSAFE_SERVICE_KEYS.has(key) &&
          !(key === 'network_mode' && !SAFE_NETWORK_MODES.test(String(toJs(value)))) &&
          // Build under the sandbox's default image name, so that the original's image is not overwritten.
          !(key === 'image' && isBuilt),
      );
      let value: RawValue = { kind: 'object', entries };
      value = mapField(value, 'volumes', (mounts) =>
        mounts.kind !== 'array' ? mounts : { kind: 'array', items: mounts.items.filter(isInside) },
      );
      // Drop static addresses, which the original still uses.
      value = mapField(value, 'networks', (networks) =>
        mapEntries(networks, (entry) => ({
          ...entry,
          value:
            entry.value.kind === 'object'
              ? { kind: 'object', entries: entriesOf(entry.value).filter(({ key }) => key === 'aliases') }
              : entry.value,
        })),
      );
      return { ...service, value };
    }),
  );
  return writeRaw(project);
}

/**
 * Builds the override that adds the variant's ports, or returns null if it has none. `text` must still have the
 * declared ports.
 */
export function portsOverride(text: string, { ports = {}, isolated = false, enclosed }: Variant): string | null {
  if (isolated || enclosed || Object.keys(ports).length === 0) return null;
  const services = fieldOf(readRaw(text), 'services');
  const listDeclaredPorts = (service: string): readonly Readonly<Record<string, unknown>>[] => {
    const found = entriesOf(services).find(({ key }) => key === service);
    const list = found && fieldOf(found.value, 'ports');
    return list ? (toJs(list) as readonly Readonly<Record<string, unknown>>[]) : [];
  };
  const buildPorts = (service: string, published: readonly string[]): readonly unknown[] => {
    const [only, ...others] = listDeclaredPorts(service);
    if (!isHostPort(published) || only === undefined || others.length > 0) return published;
    return [{ ...only, published: published[0] }];
  };
  return JSON.stringify({
    services: Object.fromEntries(
      Object.entries(ports).map(([service, published]) => [service, { ports: buildPorts(service, published) }]),
    ),
  });
}

/** Whether the list is a single host port rather than full port mappings. */
export const isHostPort = (published: readonly string[]): boolean =>
  published.length === 1 && /^[0-9]+$/.test(published[0] ?? '');

/** Points the project at the volumes and folders of a generation. */
export function withGeneration(text: string, generation: Generation, treeDir: string): string {
  const { volumes, folders } = generation;
  if (Object.keys(volumes).length + Object.keys(folders).length === 0) return text;
  const sources = new Map(
    Object.entries(folders).map(([path, to]) => [`${treeDir}/${path}`, to.startsWith('/') ? to : `${treeDir}/${to}`]),
  );
  let project = mapField(readRaw(text), 'volumes', (all) =>
    mapEntries(all, (volume) => {
      const name = Object.hasOwn(volumes, volume.key) ? volumes[volume.key] : undefined;
      return name === undefined ? volume : { ...volume, value: mapField(volume.value, 'name', () => rawString(name)) };
    }),
  );
  project = mapField(project, 'services', (all) =>
    mapEntries(all, (service) => ({
      ...service,
      value: mapField(service.value, 'volumes', (mounts) =>
        mounts.kind !== 'array'
          ? mounts
          : { kind: 'array', items: mounts.items.map((mount) => relocateBind(mount, sources)) },
      ),
    })),
  );
  return writeRaw(project);
}

/** Changes the values of existing service labels. It adds no labels. */
export function withLabels(text: string, labels: ReadonlyMap<string, Readonly<Record<string, string>>>): string {
  const project = mapField(readRaw(text), 'services', (all) =>
    mapEntries(all, (service) => {
      const replacements = labels.get(service.key);
      if (!replacements) return service;
      const value = mapField(service.value, 'labels', (found) =>
        mapEntries(found, (label) => {
          const replacement = Object.hasOwn(replacements, label.key) ? replacements[label.key] : undefined;
          return replacement === undefined ? label : { ...label, value: rawString(replacement) };
        }),
      );
      return { ...service, value };
    }),
  );
  return writeRaw(project);
}

function relocateBind(mount: RawValue, sources: ReadonlyMap<string, string>): RawValue {
  const type = fieldOf(mount, 'type');
  const source = fieldOf(mount, 'source');
  if (!type || !source || toJs(type) !== 'bind') return mount;
  const to = sources.get(String(toJs(source)));
  return to === undefined ? mount : mapField(mount, 'source', () => rawString(to));
}

const rawString = (value: string): RawValue => ({ kind: 'scalar', raw: JSON.stringify(value) });

export function mapEntries(value: RawValue, change: (entry: RawEntry) => RawEntry): RawValue {
  return value.kind === 'object' ? { kind: 'object', entries: value.entries.map(change) } : value;
}

export const mapField = (value: RawValue, key: string, change: (field: RawValue) => RawValue): RawValue =>
  mapEntries(value, (entry) => (entry.key === key ? { ...entry, value: change(entry.value) } : entry));
