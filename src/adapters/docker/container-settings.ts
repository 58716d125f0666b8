// Reads the settings of a container and of its image, in the terms of a Compose file, and the files copied into it.
import { describeHealthcheck } from '../../core/takeover/running-service.ts';
import { type ContainerSettings, parseVariables, type RunningSettings } from '../../core/takeover/settings.ts';
import type { ApiClient } from './api/client.ts';
import { unpackTar } from './helper/tar-format.ts';
import { containerPath } from './state-reader.ts';

type List = readonly string[] | null;

interface ApiConfig {
  readonly Image?: string;
  readonly Cmd?: List;
  readonly Entrypoint?: List;
  readonly Env?: List;
  readonly Labels?: Readonly<Record<string, string>> | null;
  readonly User?: string;
  readonly WorkingDir?: string;
  readonly Hostname?: string;
  readonly Healthcheck?: { readonly Test?: List; readonly [field: string]: unknown } | null;
  readonly [field: string]: unknown;
}

interface ApiEndpoint {
  readonly Aliases?: List;
  readonly IPAMConfig?: { readonly IPv4Address?: string; readonly IPv6Address?: string } | null;
}

interface ApiSettings {
  readonly Image: string;
  readonly Config: ApiConfig;
  readonly HostConfig: {
    readonly NetworkMode?: string;
    readonly UTSMode?: string;
    readonly PortBindings?: Readonly<Record<string, readonly { HostIp?: string; HostPort?: string }[] | null>> | null;
    readonly ExtraHosts?: List;
    readonly Dns?: List;
    readonly CapAdd?: List;
    readonly CapDrop?: List;
    readonly GroupAdd?: List;
    readonly Devices?: readonly { readonly PathOnHost: string; readonly PathInContainer?: string }[] | null;
    readonly DeviceRequests?: readonly unknown[] | null;
    readonly Sysctls?: Readonly<Record<string, string>> | null;
    readonly Privileged?: boolean;
    readonly ReadonlyRootfs?: boolean;
    readonly RestartPolicy?: { readonly Name?: string; readonly MaximumRetryCount?: number };
    readonly LogConfig?: { readonly Type?: string; readonly Config?: unknown };
    readonly Tmpfs?: Readonly<Record<string, string>> | null;
    readonly Ulimits?: readonly { readonly Name: string; readonly Soft: number; readonly Hard: number }[] | null;
    readonly [field: string]: unknown;
  };
  readonly NetworkSettings?: { readonly Networks?: Readonly<Record<string, ApiEndpoint | null>> | null };
}

export async function readSettings(client: ApiClient, id: string, signal?: AbortSignal): Promise<RunningSettings> {
  const api = await client.json<ApiSettings>({ method: 'GET', path: containerPath(id, '/json'), signal });
  const { Config: config, HostConfig: host } = api;
  const shortId = id.slice(0, 12);
  const isShared = host.NetworkMode?.startsWith('container:') ?? false;
  const hasOwnHostname = !isShared && host.NetworkMode !== 'host' && host.UTSMode !== 'host';
  const networks = Object.entries(api.NetworkSettings?.Networks ?? {}).map(([name, endpoint]) => [
    name,
    {
      aliases: endpoint?.Aliases?.filter((alias) => alias !== shortId && alias !== config.Hostname),
      ipv4_address: endpoint?.IPAMConfig?.IPv4Address,
      ipv6_address: endpoint?.IPAMConfig?.IPv6Address,
    },
  ]);
  const container: ContainerSettings = {
    ...toSettings(config),
    image: config.Image,
    // The default host name is the container's short ID, and a container that was copied from another one keeps the
    // other's ID. So any name of that form counts as unset.
    hostname: hasOwnHostname && !/^[0-9a-f]{12}$/.test(config.Hostname ?? '') ? config.Hostname : undefined,
    network_mode: isShared ? host.NetworkMode : undefined,
    networks: Object.fromEntries(networks),
    ports: Object.entries(host.PortBindings ?? {}).flatMap(([port, bindings]) => {
      const [target = '', protocol] = port.split('/');
      return (bindings ?? []).map(({ HostIp, HostPort }) => ({
        host_ip: HostIp,
        published: HostPort,
        target,
        protocol,
      }));
    }),
    extra_hosts: host.ExtraHosts ?? [],
    dns: host.Dns ?? [],
    cap_add: host.CapAdd ?? [],
    cap_drop: host.CapDrop ?? [],
    group_add: host.GroupAdd ?? [],
    devices: host.Devices?.map(({ PathOnHost }) => PathOnHost),
    hasGpus: Boolean(host.DeviceRequests?.length),
    sysctls: host.Sysctls ?? {},
    privileged: host.Privileged,
    read_only: host.ReadonlyRootfs,
  };
  return {
    container,
    others: listOtherSettings(api),
    image: toSettings(await readImageConfig(client, [api.Image, config.Image ?? ''], signal)),
  };
}

function listOtherSettings({ Config: config, HostConfig: host }: ApiSettings): NonNullable<RunningSettings['others']> {
  const cpus = Number(host.NanoCpus) / 1e9;
  const ulimits = (host.Ulimits ?? []).flatMap(({ Name, Soft, Hard }) => [
    [Name, Soft],
    [`${Name}.soft`, Soft],
    [`${Name}.hard`, Hard],
  ]);
  return {
    ...describeHealthcheck(config.Healthcheck),
    domainname: config.Domainname,
    mac_address: config.MacAddress,
    stop_signal: config.StopSignal,
    stop_grace_period: Number(config.StopTimeout) * 1e9,
    tty: config.Tty,
    stdin_open: config.OpenStdin,
    init: host.Init,
    restart: [host.RestartPolicy?.Name, host.RestartPolicy?.MaximumRetryCount].filter(Boolean).join(':'),
    // The mode `service:NAME` cannot be read back, because the engine stores only the ID of that service's container.
    network_mode: host.NetworkMode?.startsWith('container:') ? undefined : host.NetworkMode,
    runtime: host.Runtime,
    dns_search: host.DnsSearch,
    dns_opt: host.DnsOptions,
    security_opt: host.SecurityOpt,
    devices: host.Devices?.map(({ PathOnHost, PathInContainer }) => `${PathOnHost}:${PathInContainer}`),
    tmpfs: Object.entries(host.Tmpfs ?? {}).map((entry) => entry.filter(Boolean).join(':')),
    ulimits: Object.fromEntries(ulimits),
    logging: { driver: host.LogConfig?.Type, options: host.LogConfig?.Config },
    cpus,
    cpuset: host.CpusetCpus,
    cpu_shares: host.CpuShares,
    pids_limit: host.PidsLimit,
    shm_size: host.ShmSize,
    mem_limit: host.Memory,
    memswap_limit: host.MemorySwap,
    mem_reservation: host.MemoryReservation,
    'deploy.resources.limits': { cpus, memory: host.Memory, pids: host.PidsLimit },
    'deploy.resources.reservations.memory': host.MemoryReservation,
  };
}

/**
 * Returns the configuration of the first image in `names` that exists. The containerd image store drops an image when
 * its tag moves, and the tag's new image is then the closest that is left.
 */
async function readImageConfig(client: ApiClient, names: readonly string[], signal?: AbortSignal): Promise<ApiConfig> {
  for (const name of names.filter(Boolean)) {
    const path = `/images/${encodeURIComponent(name)}/json`;
    const { status, body } = await client.send({ method: 'GET', path, accept: [404], signal });
    if (status !== 404) return (JSON.parse(body.toString()) as { Config?: ApiConfig | null }).Config ?? {};
  }
  return {};
}

const toSettings = (config: ApiConfig): ContainerSettings => ({
  command: config.Cmd,
  entrypoint: config.Entrypoint,
  healthcheck: { test: config.Healthcheck?.Test ?? undefined },
  environment: parseVariables(config.Env ?? []),
  labels: config.Labels ?? {},
  user: config.User,
  working_dir: config.WorkingDir,
});

const MAX_FILE_BYTES = 4 * 1024 * 1024;

export async function readFile(
  client: ApiClient,
  id: string,
  path: string,
  signal?: AbortSignal,
): Promise<string | null> {
  const request = { method: 'GET', path: containerPath(id, '/archive'), query: { path } } as const;
  const { status, body } = await client.send({ ...request, accept: [404], maxBytes: MAX_FILE_BYTES, signal });
  const [entry] = status === 404 ? [] : unpackTar(body);
  return entry?.kind === 'file' ? Buffer.from(entry.content).toString() : null;
}
