// The settings of a container in the terms of a Compose file, so that a running one can be compared with its successor.
import type { ComposeProject } from '../compose/project.ts';

type Variables = Readonly<Record<string, string | null>>;

export interface PortSetting {
  readonly host_ip?: string | undefined;
  readonly published?: string | undefined;
  readonly target: number | string;
  readonly protocol?: string | undefined;
}

export interface NetworkSetting {
  readonly aliases?: readonly string[] | undefined;
  readonly ipv4_address?: string | undefined;
  readonly ipv6_address?: string | undefined;
}

/** A container's settings under their Compose keys. They may hold secrets, so they are never stored or printed. */
export interface ContainerSettings {
  readonly image?: string | undefined;
  readonly command?: readonly string[] | null | undefined;
  readonly entrypoint?: readonly string[] | null | undefined;
  readonly healthcheck?: { readonly test?: readonly string[] | undefined; readonly disable?: boolean } | undefined;
  readonly environment?: Variables | undefined;
  readonly labels?: Variables | undefined;
  readonly sysctls?: Variables | undefined;
  readonly user?: string | undefined;
  readonly working_dir?: string | undefined;
  readonly hostname?: string | undefined;
  readonly privileged?: boolean | undefined;
  readonly read_only?: boolean | undefined;
  readonly hasGpus?: boolean | undefined;
  readonly ports?: readonly PortSetting[] | undefined;
  readonly network_mode?: string | undefined;
  /** By the network's name on the engine. */
  readonly networks?: Readonly<Record<string, NetworkSetting | null>> | undefined;
  readonly extra_hosts?: readonly string[] | undefined;
  readonly dns?: readonly string[] | undefined;
  readonly cap_add?: readonly string[] | undefined;
  readonly cap_drop?: readonly string[] | undefined;
  readonly group_add?: readonly string[] | undefined;
  /** The paths on the host. */
  readonly devices?: readonly string[] | undefined;
}

export interface RunningSettings {
  readonly container: ContainerSettings;
  /** What the container has from its image, unless it overrides it. */
  readonly image: ContainerSettings;
  /**
   * Further settings, which serve only to infer the values of variables, by their path in a Compose service. Sizes are
   * in bytes, and times in nanoseconds.
   */
  readonly others?: Readonly<Record<string, unknown>>;
}

export function readServiceSettings(project: ComposeProject, name: string): ContainerSettings {
  const service = project.services[name] ?? {};
  const networks = Object.entries(service.networks ?? {});
  const reserved = service.deploy?.resources?.reservations?.devices ?? [];
  const devices = (service.devices ?? []).map((device) =>
    typeof device === 'string' ? device.replace(/:.*/, '') : device.source,
  );
  return {
    ...service,
    networks: Object.fromEntries(networks.map(([key, use]) => [project.networks?.[key]?.name ?? key, use])),
    // The engine gets a CDI name such as `nvidia.com/gpu=all` as a request, not as a device.
    devices: devices.filter((path) => path.startsWith('/')),
    hasGpus: Boolean(service.gpus) || reserved.length > 0 || devices.some((path) => !path.startsWith('/')),
  };
}

/**
 * Separates the path from the item in a key of `flattenSettings`. An unordered list gets one such key for each item.
 */
export const ITEM_SEPARATOR = '\0';

/** The labels with which Docker and the tools that deploy to it mark their own work. */
export const isManagerLabel = (name: string): boolean =>
  /^(?:com\.docker|desktop\.docker\.io|dev\.windlass|cd\.doco|io\.portainer)[./]/.test(name);

export function formatPort({ host_ip: address, published, target, protocol }: PortSetting): string {
  const host = [address === '0.0.0.0' ? '' : address, published === '0' ? '' : published].filter(Boolean);
  return [...host, target].join(':') + (protocol && protocol !== 'tcp' ? `/${protocol}` : '');
}

/** Flattens the settings to `path → value`, so that settings that mean the same get the same fields. */
export function flattenSettings(settings: ContainerSettings): Map<string, string> {
  const fields = new Map<string, string>();
  const addItems = (path: string, items: readonly string[] = []): void => {
    for (const item of items) fields.set(path + ITEM_SEPARATOR + item, String(item));
  };
  for (const key of ['image', 'user', 'working_dir', 'hostname', 'privileged', 'read_only'] as const)
    if (settings[key]) fields.set(key, String(settings[key]));
  if (settings.hasGpus) fields.set('gpus', 'true');
  const { command, entrypoint, healthcheck, network_mode: mode = '' } = settings;
  const test = healthcheck?.disable ? ['NONE'] : healthcheck?.test;
  for (const [path, words] of Object.entries({ command, entrypoint, 'healthcheck.test': test }))
    if (words?.some(Boolean)) fields.set(path, JSON.stringify(words));
  for (const key of ['environment', 'labels', 'sysctls'] as const)
    for (const [name, value] of Object.entries(settings[key] ?? {}))
      if (value !== null && !(key === 'labels' && isManagerLabel(name))) fields.set(`${key}.${name}`, String(value));
  addItems('ports', settings.ports?.map(formatPort));
  addItems(
    'extra_hosts',
    settings.extra_hosts?.map((entry) => entry.replace(/[=:]\[?([^\]]*)\]?$/, '=$1')),
  );
  for (const key of ['dns', 'group_add', 'devices'] as const) addItems(key, settings[key]);
  for (const key of ['cap_add', 'cap_drop'] as const)
    addItems(
      key,
      settings[key]?.map((name) => name.toUpperCase().replace(/^CAP_/, '')),
    );
  // The engine knows the other container only by its ID.
  if (/^(?:service|container):/.test(mode)) fields.set('network_mode', 'shared');
  else if (mode !== '') addItems('networks', [mode === 'default' ? 'bridge' : mode]);
  for (const [name, network] of Object.entries(settings.networks ?? {})) {
    addItems('networks', [name]);
    addItems(`networks.${name}.aliases`, network?.aliases);
    for (const key of ['ipv4_address', 'ipv6_address'] as const)
      if (network?.[key]) fields.set(`networks.${name}.${key}`, network[key]);
  }
  return fields;
}

/** Reads an entry of the form `NAME=value`. One without `=` has no value. */
export function splitVariable(entry: string): readonly [name: string, value: string | null] {
  const index = entry.indexOf('=');
  return index < 0 ? [entry, null] : [entry.slice(0, index), entry.slice(index + 1)];
}

export const parseVariables = (entries: readonly string[]): Variables => Object.fromEntries(entries.map(splitVariable));
