// Modifies a resolved project for a restore, clone or drill: different volumes, folders or ports, or full isolation.
// It edits the output of `docker compose config` as raw JSON, so that the hashes still match Compose's.

import { type ComposeResource, parseEscapedProject } from '../compose/project.ts';
import { mapValues } from '../json.ts';
import { cleanPath } from '../storage/location.ts';
import type { Isolation } from './isolation.ts';
import type { OnlyServices } from './only-services.ts';
import type { PrivateData } from './private-data.ts';
import {
  mapField,
  mapMounts,
  mapSection,
  parseRawJson,
  type RawValue,
  rawString,
  readRawField,
  stringifyRawJson,
  toJs,
  withoutFields,
} from './raw-json.ts';

/**
 * The restored data that is not under its declared name. Volumes and folders that are not listed are where Compose puts
 * them.
 */
export interface Generation {
  /** Maps a volume's Compose key to its name on the engine. */
  readonly volumes: Readonly<Record<string, string>>;
  /**
   * Maps a mounted folder to its replacement. Relative paths start at the stack's tree; a replacement may be absolute.
   */
  readonly folders: Readonly<Record<string, string>>;
  /**
   * By key, the volume that the Compose file declared when the replacement in `volumes` was made. If the file declares
   * another volume now, the replacement is not applied.
   */
  readonly declared?: Readonly<Record<string, string>>;
}

export const describeDeclaredVolume = ({
  name,
  external,
}: {
  readonly name: string;
  readonly external: boolean;
}): string => (external ? `external:${name}` : name);

/** The networks, volumes and other surroundings that a sandboxed copy of a stack gets in place of the live ones. */
export interface Imitation {
  /** The ID of the stack that is copied. */
  readonly original: string;
  /** By their live names, the networks and volumes that the copies of other stacks provide. */
  readonly networks: Readonly<Record<string, string>>;
  readonly volumes: Readonly<Record<string, string>>;
  /** The services that the copy runs without. */
  readonly leftOut: readonly string[];
}

export interface Variant {
  /**
   * Replaces the published ports, by service. A single number changes only the host port of the service's one mapping.
   */
  readonly ports?: Readonly<Record<string, readonly string[]>>;
  /** Drops published ports, container names and fixed addresses, so that the project can run next to the original. */
  readonly isolated?: boolean;
  /** Set for a lasting copy that runs beside its original, and must neither get its requests nor reach its databases. */
  readonly isolation?: Isolation;
  /** The container names that the original stack uses, and that its copy must therefore drop. */
  readonly takenNames?: readonly string[];
  /** If set, the project keeps only these services and their dependencies. */
  readonly only?: OnlyServices;
  /**
   * Sandboxes the project with private internal networks, private volumes and no host folders. It keeps the networks of
   * the listed projects, which are its sandboxed providers.
   */
  readonly enclosed?: readonly string[];
  readonly imitation?: Imitation;
  /** Set for the sandbox of a rehearsal, which also builds and updates. */
  readonly rehearsal?: {
    /** The memory limit of each container. */
    readonly memoryBytes: number;
    /** By service, the name of the image that the original builds, and the services that this build is based on. */
    readonly builds?: Readonly<Record<string, { readonly image: string; readonly bases: readonly string[] }>>;
  };
  /** Replaces shared and anonymous data with the project's own. */
  readonly private?: PrivateData;
  /** Replaces the placement constraints of Swarm services, by service. */
  readonly constraints?: Readonly<Record<string, readonly string[]>>;
  /** Says where the restored volumes and folders are, in place of the locations that are stored for the stack. */
  readonly generation?: Generation;
}

/**
 * Removes the ports, container names and addresses that the variant replaces or drops. Returns null if the variant
 * affects none of them.
 */
export function withoutPorts(text: string, { ports = {}, isolated = false }: Variant): string | null {
  const services = new Set(Object.keys(ports));
  if (services.size === 0 && !isolated) return null;
  const project = mapSection(parseRawJson(text), 'services', (service, name) => {
    if (isolated) return withoutFields(service, ['ports', 'container_name']);
    return services.has(name) ? withoutFields(service, ['ports']) : service;
  });
  return stringifyRawJson(isolated ? withoutAddresses(project) : project);
}

/**
 * Drops fixed subnets and addresses, because the engine gives a subnet to only one network, and an address to only one
 * container.
 */
function withoutAddresses(project: RawValue): RawValue {
  const withoutSubnets = mapSection(project, 'networks', (network) => withoutFields(network, ['ipam']));
  return mapSection(withoutSubnets, 'services', (service) =>
    mapSection(withoutFields(service, ['mac_address']), 'networks', (attachment) =>
      withoutFields(attachment, ['ipv4_address', 'ipv6_address', 'mac_address']),
    ),
  );
}

/**
 * Builds the override that adds the variant's ports, or returns null if it has none. `text` must still have the
 * declared ports.
 */
export function buildPortsOverride(text: string, { ports = {}, isolated = false, enclosed }: Variant): string | null {
  if (isolated || enclosed || Object.keys(ports).length === 0) return null;
  const { services } = parseEscapedProject(text);
  const buildPorts = (service: string, published: readonly string[]): readonly unknown[] => {
    const [only, ...others] = services[service]?.ports ?? [];
    if (!isHostPort(published) || only === undefined || others.length > 0) return published;
    return [{ ...only, published: published[0] }];
  };
  return JSON.stringify({
    services: mapValues(ports, (published, service) => ({ ports: buildPorts(service, published) })),
  });
}

/** Whether the list is a single host port rather than full port mappings. */
export const isHostPort = (published: readonly string[]): boolean =>
  published.length === 1 && /^[0-9]+$/.test(published[0] ?? '');

/** Points the project at restored volumes and folders that are not under their declared names. */
export function withGeneration(text: string, generation: Generation, treeDir: string): string {
  const { volumes, folders } = generation;
  if (Object.keys(volumes).length + Object.keys(folders).length === 0) return text;
  const sources = new Map(
    Object.entries(folders).map(([path, to]) => [`${treeDir}/${path}`, to.startsWith('/') ? to : `${treeDir}/${to}`]),
  );
  const project = mapSection(parseRawJson(text), 'volumes', (volume, key) => {
    const name = Object.hasOwn(volumes, key) ? volumes[key] : undefined;
    if (name === undefined || isRedeclared(volume, generation.declared?.[key])) return volume;
    return mapField(volume, 'name', () => rawString(name));
  });
  return stringifyRawJson(mapMounts(project, (mount) => relocateBind(mount, sources)));
}

function isRedeclared(volume: RawValue, declared: string | undefined): boolean {
  const { name = '', external } = toJs(volume) as ComposeResource;
  return declared !== undefined && declared !== describeDeclaredVolume({ name, external: Boolean(external) });
}

function relocateBind(mount: RawValue, sources: ReadonlyMap<string, string>): RawValue {
  const source = readRawField(mount, 'source');
  if (source === undefined || readRawField(mount, 'type') !== 'bind') return mount;
  // Compose keeps the trailing slash of an absolute path.
  const to = sources.get(cleanPath(String(source)));
  return to === undefined ? mount : mapField(mount, 'source', () => rawString(to));
}
