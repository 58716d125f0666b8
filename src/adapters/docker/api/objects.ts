// Maps Docker Engine API objects to observed state. Fields that the engine omits get empty defaults.

import { separateKeepTags } from '../../../core/images/keep-tags.ts';
import { toNetworkSpec } from '../../../core/plan/externals.ts';
import type { Endpoint } from '../../../core/render/endpoint.ts';
import type { Resources } from '../../../core/state/desired.ts';
import { LABELS } from '../../../core/state/labels.ts';
import { readClaims } from '../../../core/state/network-claims.ts';
import type {
  ContainerDetail,
  ContainerState,
  ObservedContainer,
  ObservedImage,
  ObservedNetwork,
  ObservedVolume,
} from '../../../core/state/observed.ts';
import { parseRetiredLabels } from '../../../core/state/retired-mark.ts';
import { readBacking } from '../../../core/storage/location.ts';
import { NAMESPACE_LABEL } from '../../../core/swarm/objects.ts';

type Labels = Readonly<Record<string, string>>;

export interface ApiContainer {
  readonly Id: string;
  readonly Names: readonly string[] | null;
  readonly Image: string;
  readonly ImageID: string;
  readonly Created: number;
  readonly Labels: Labels | null;
  readonly State: string;
  readonly Status: string;
  readonly Ports: readonly { IP?: string; PublicPort?: number; PrivatePort: number; Type: string }[] | null;
  readonly NetworkSettings?: {
    readonly Networks?: Readonly<Record<string, ApiEndpoint | null>> | null;
  } | null;
  readonly Mounts?:
    | readonly { Type: string; Name?: string; Source?: string; Destination: string; RW?: boolean }[]
    | null;
}

export interface ApiNetwork {
  readonly Id: string;
  readonly Name: string;
  readonly Internal?: boolean;
  readonly IPAM?: {
    readonly Config?: readonly { readonly Subnet?: string; readonly Gateway?: string }[] | null;
  } | null;
  readonly Options?: Labels | null;
  readonly Labels?: Labels | null;
}

export interface ApiVolume {
  readonly CreatedAt?: string;
  readonly Name: string;
  readonly Driver?: string;
  readonly Options?: Labels | null;
  readonly Labels?: Labels | null;
}

export interface ApiImage {
  readonly Id: string;
  readonly RepoTags?: readonly string[] | null;
  readonly RepoDigests?: readonly string[] | null;
  /** In seconds since the epoch. */
  readonly Created?: number;
  readonly Labels?: Labels | null;
}

export interface ApiInspect {
  readonly Id: string;
  readonly RestartCount?: number;
  readonly State?: {
    Pid?: number;
    StartedAt?: string;
    FinishedAt?: string;
    OOMKilled?: boolean;
    Error?: string;
    Status?: string;
    ExitCode?: number;
    Health?: { Log?: readonly { ExitCode?: number; Output?: string }[] | null } | null;
  };
  readonly Config?: { Tty?: boolean; Image?: string; Hostname?: string };
  readonly HostConfig?: {
    Memory?: number;
    MemoryReservation?: number;
    MemorySwap?: number;
    NanoCpus?: number;
    CpuShares?: number;
    CpusetCpus?: string;
    PidsLimit?: number | null;
    RestartPolicy?: { Name?: string; MaximumRetryCount?: number };
    AutoRemove?: boolean;
    NetworkMode?: string;
    PidMode?: string;
    IpcMode?: string;
    VolumesFrom?: readonly string[] | null;
    Mounts?: readonly { Target: string; VolumeOptions?: { Subpath?: string } | null }[] | null;
  };
  readonly NetworkSettings?: ApiContainer['NetworkSettings'];
}

interface ApiEndpoint {
  readonly NetworkID?: string;
  readonly IPAddress?: string;
  readonly GlobalIPv6Address?: string;
  readonly Aliases?: readonly string[] | null;
  readonly IPAMConfig?: { readonly IPv4Address?: string; readonly IPv6Address?: string } | null;
}

export const composeLabel = {
  project: 'com.docker.compose.project',
  service: 'com.docker.compose.service',
  number: 'com.docker.compose.container-number',
  oneOff: 'com.docker.compose.oneoff',
  configHash: 'com.docker.compose.config-hash',
  workingDir: 'com.docker.compose.project.working_dir',
  network: 'com.docker.compose.network',
  volume: 'com.docker.compose.volume',
} as const;

const CONTAINER_STATES = new Set<string>(['created', 'running', 'paused', 'restarting', 'removing', 'exited', 'dead']);

export const isListedAlive = ({ State }: ApiContainer): boolean => ['running', 'paused', 'restarting'].includes(State);

/**
 * Returns the entry as the engine should list it, or the same object if the details do not contradict it. The engine
 * updates its list only after it has written a container's state to disk, so on a full disk the list misses an exit.
 */
export function correctListing(api: ApiContainer, detail: ContainerDetail | null | undefined): ApiContainer {
  const exit = detail?.exit;
  if (!exit || exit.state === api.State || !isListedAlive(api)) return api;
  const Status = `${exit.state === 'restarting' ? 'Restarting' : 'Exited'} (${exit.code})`;
  return { ...api, State: exit.state, Status, Ports: [] };
}

export function toObservedContainer(
  api: ApiContainer,
  stoppedByHand: boolean,
  detail: ContainerDetail | null,
  deafPorts: readonly number[] = [],
): ObservedContainer {
  const labels = api.Labels ?? {};
  const state = (CONTAINER_STATES.has(api.State) ? api.State : 'dead') as ContainerState;
  return {
    id: api.Id,
    name: getPrimaryName(api.Names ?? []),
    project: labels[composeLabel.project] ?? '',
    service: labels[composeLabel.service] ?? '',
    number: Number(labels[composeLabel.number]) || 0,
    oneOff: labels[composeLabel.oneOff]?.toLowerCase() === 'true',
    configHash: labels[composeLabel.configHash] ?? '',
    state,
    health: parseHealth(api.Status),
    exitCode: parseExitCode(api.Status),
    image: api.Image,
    imageId: api.ImageID,
    workingDir: labels[composeLabel.workingDir] ?? '',
    labels,
    networks: Object.entries(api.NetworkSettings?.Networks ?? {}).map(([name, network]) => {
      const ips = [network?.IPAddress, network?.GlobalIPv6Address].flatMap((ip) => ip || []);
      return { name, id: network?.NetworkID ?? '', ...(ips.length > 0 && { ips }) };
    }),
    mounts: (api.Mounts ?? []).map((mount) => ({
      kind: mount.Type,
      name: mount.Name ?? '',
      source: mount.Source ?? '',
      destination: mount.Destination,
      ...(mount.RW === false ? { isReadOnly: true as const } : {}),
    })),
    createdAtMs: api.Created * 1000,
    ports: (api.Ports ?? []).map((port) => ({
      hostIp: port.IP ?? '',
      published: port.PublicPort ?? 0,
      target: port.PrivatePort,
      protocol: port.Type,
    })),
    deafPorts,
    stoppedByHand,
    detail,
  };
}

export function toObservedNetwork(api: ApiNetwork): ObservedNetwork {
  const labels = api.Labels ?? {};
  const spec = toNetworkSpec({ ...api, Labels: labels });
  const claims = readClaims(
    api.IPAM?.Config?.map(({ Subnet }) => Subnet),
    api.Options,
  );
  return {
    id: api.Id,
    name: api.Name,
    project: labels[composeLabel.project] ?? '',
    key: labels[composeLabel.network] ?? '',
    configHash: labels[composeLabel.configHash] ?? '',
    internal: api.Internal ?? false,
    ...((claims.subnets.length > 0 || claims.bridge !== '') && { claims }),
    ...(spec && { spec }),
  };
}

export function toObservedVolume(api: ApiVolume): ObservedVolume {
  const labels = api.Labels ?? {};
  const backing = readBacking(api.Driver, api.Options);
  const retired = parseRetiredLabels(labels);
  const isPlain = (api.Driver ?? 'local') === 'local' && !api.Options?.['device'];
  // The engine gives the time in its host's zone, which may change.
  const createdAt = isPlain && new Date(api.CreatedAt ?? '').toJSON();
  return {
    name: api.Name,
    project: labels[composeLabel.project] ?? '',
    key: labels[composeLabel.volume] ?? labels[LABELS.retained] ?? '',
    configHash: labels[composeLabel.configHash] ?? '',
    ...(labels[NAMESPACE_LABEL] ? { namespace: labels[NAMESPACE_LABEL] } : {}),
    ...(LABELS.restore in labels ? { isRestored: true } : {}),
    ...(retired ? { retired } : {}),
    ...(createdAt ? { createdAt } : {}),
    ...(backing === null ? { isInMemory: true } : {}),
    ...(backing?.device || backing?.share ? { backing } : {}),
  };
}

export function toObservedImage(api: ApiImage): ObservedImage {
  return separateKeepTags({
    id: api.Id,
    // The engine reports placeholders for a dangling image.
    tags: (api.RepoTags ?? []).filter((tag) => tag !== '<none>:<none>'),
    digests: (api.RepoDigests ?? []).filter((digest) => digest !== '<none>@<none>'),
    labels: api.Labels ?? {},
    ...(api.Created ? { builtAtMs: api.Created * 1000 } : {}),
  });
}

export function toContainerDetail(api: ApiInspect): ContainerDetail {
  const aliases: Record<string, readonly string[]> = {};
  const addresses: Record<string, readonly string[]> = {};
  for (const [name, network] of Object.entries(api.NetworkSettings?.Networks ?? {})) {
    aliases[name] = network?.Aliases ?? [];
    addresses[name] = [network?.IPAMConfig?.IPv4Address, network?.IPAMConfig?.IPv6Address].flatMap((ip) => ip || []);
  }
  const subpaths = (api.HostConfig?.Mounts ?? []).flatMap(({ Target, VolumeOptions }) =>
    VolumeOptions?.Subpath ? [[Target, VolumeOptions.Subpath]] : [],
  );
  const lastCheck = api.State?.Health?.Log?.at(-1);
  const hostname = api.Config?.Hostname ?? '';
  const state = api.State?.Status;
  const hasExited = state === 'exited' || state === 'dead' || state === 'restarting';
  return {
    ...(api.Config?.Image ? { imageName: api.Config.Image } : {}),
    ...(/^[0-9a-f]{12}$/.test(hostname) && !api.Id?.startsWith(hostname) && { inheritedHostname: hostname }),
    resources: toResources(api),
    aliases,
    addresses,
    shares: listSharedResources(api),
    ...(api.State?.Pid ? { pid: api.State.Pid } : {}),
    startedAt: api.State?.StartedAt ?? '',
    finishedAt: api.State?.FinishedAt ?? '',
    restartCount: api.RestartCount ?? 0,
    oomKilled: api.State?.OOMKilled ?? false,
    ...(hasExited && { exit: { state, code: api.State?.ExitCode ?? 0 } }),
    ...(lastCheck?.ExitCode
      ? { healthCheck: lastCheck.Output?.trim() || `exit code ${lastCheck.ExitCode}, no output` }
      : {}),
    error: api.State?.Error ?? '',
    ...(api.HostConfig?.AutoRemove ? { autoRemove: true } : {}),
    ...(subpaths.length > 0 ? { subpaths: Object.fromEntries(subpaths) } : {}),
  };
}

export function toEndpointConfig(endpoint: Endpoint): object {
  const { ipv4Address, ipv6Address, linkLocalIps } = endpoint;
  return {
    Aliases: endpoint.aliases,
    IPAMConfig: { IPv4Address: ipv4Address, IPv6Address: ipv6Address, LinkLocalIPs: linkLocalIps },
    DriverOpts: endpoint.driverOptions,
    GwPriority: endpoint.gatewayPriority,
    Links: endpoint.links,
  };
}

function listSharedResources({ HostConfig: host = {} }: ApiInspect): ContainerDetail['shares'] {
  const namespaces = [
    { what: 'network', mode: host.NetworkMode },
    { what: 'pid', mode: host.PidMode },
    { what: 'ipc', mode: host.IpcMode },
  ] as const;
  return [
    ...namespaces.flatMap(({ what, mode }) =>
      mode?.startsWith('container:') ? [{ what, id: mode.slice('container:'.length) }] : [],
    ),
    ...(host.VolumesFrom ?? []).map((from) => ({ what: 'volumes' as const, id: from.split(':')[0] ?? '' })),
  ];
}

function toResources(api: ApiInspect): Resources {
  const host = api.HostConfig ?? {};
  const policy = host.RestartPolicy?.Name || 'no';
  const maxRetries = host.RestartPolicy?.MaximumRetryCount ?? 0;
  return {
    memoryBytes: host.Memory ?? 0,
    memoryReservationBytes: host.MemoryReservation ?? 0,
    nanoCpus: host.NanoCpus ?? 0,
    cpuShares: host.CpuShares ?? 0,
    cpuset: host.CpusetCpus ?? '',
    // The engine writes -1 or null for "no limit".
    pidsLimit: Math.max(0, host.PidsLimit ?? 0),
    restart: policy === 'on-failure' && maxRetries > 0 ? `on-failure:${maxRetries}` : policy,
  };
}

// A linked container has additional names of the form `/other/alias`.
function getPrimaryName(names: readonly string[]): string {
  const primary = names.find((name) => name.lastIndexOf('/') === 0) ?? names[0] ?? '';
  return primary.replace(/^\//, '');
}

function parseHealth(status: string): ObservedContainer['health'] {
  if (status.endsWith('(healthy)')) return 'healthy';
  if (status.endsWith('(unhealthy)')) return 'unhealthy';
  return status.endsWith('(health: starting)') ? 'starting' : 'none';
}

function parseExitCode(status: string): number | null {
  const match = /^(?:Exited|Restarting) \((-?\d+)\)/.exec(status);
  return match === null ? null : Number(match[1]);
}
