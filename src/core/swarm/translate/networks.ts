// Translates networks, a service's attachments to them, and its published ports.
import type { ComposePort, ComposeProject, ComposeService } from '../../compose/project.ts';
import type { DesiredSwarm } from '../desired.ts';
import type { TaskSpec } from '../objects.ts';
import { compareText, isEmpty, omitEmpty, toNonZero, withNamespace } from './values.ts';

/** Docker's own networks support no aliases. */
const PREDEFINED_NETWORKS: ReadonlySet<string> = new Set(['default', 'bridge', 'host', 'none']);

/** Swarm ignores `network_mode`, so a service that has it joins the default network like any other. */
export const getAttachments = ({ networks = {} }: ComposeService = {}): NonNullable<ComposeService['networks']> =>
  isEmpty(networks) ? { default: null } : networks;

export const getNetworkName = (project: ComposeProject, namespace: string, key: string): string =>
  project.networks?.[key]?.name ?? `${namespace}_${key}`;

export function translateAttachments(
  project: ComposeProject,
  namespace: string,
  key: string,
): TaskSpec['Networks'] & {} {
  return Object.entries(getAttachments(project.services[key]))
    .map(([network, use]) => {
      const Target = getNetworkName(project, namespace, network);
      const Aliases: string[] = [...(use?.aliases ?? []), ...(PREDEFINED_NETWORKS.has(Target) ? [] : [key])];
      return { Target, ...omitEmpty({ Aliases, DriverOpts: use?.driver_opts }) };
    })
    .sort((a, b) => compareText(a.Target, b.Target));
}

/** The keys of the networks that a service uses. The others are not created. */
export const listUsedNetworks = (project: ComposeProject): readonly string[] =>
  [...new Set(Object.values(project.services).flatMap((service) => Object.keys(getAttachments(service))))].sort();

export function translateNetworks(project: ComposeProject, namespace: string): DesiredSwarm['networks'] {
  return listUsedNetworks(project).map((key) => {
    const network = project.networks?.[key] ?? {};
    const Name = getNetworkName(project, namespace, key);
    if (network.external) return { spec: { Name }, isExternal: true };
    const IPAM = omitEmpty({
      Driver: network.ipam?.driver,
      Options: network.ipam?.options,
      Config: network.ipam?.config?.map((pool) =>
        omitEmpty({ Subnet: pool.subnet, Gateway: pool.gateway, IPRange: pool.ip_range }),
      ),
    });
    const spec = {
      Name,
      Labels: withNamespace(namespace, network.labels),
      Driver: network.driver || 'overlay',
      ...omitEmpty({
        Options: network.driver_opts,
        Internal: network.internal,
        Attachable: network.attachable,
        EnableIPv6: network.enable_ipv6,
        IPAM,
      }),
    };
    return { spec, isExternal: false };
  });
}

/** Swarm publishes every port of a range, where Compose picks one. Zero lets Swarm choose. */
export function listPublishedPorts(port: ComposePort): readonly number[] {
  const [first = 0, last = first] = String(port.published ?? 0)
    .split('-')
    .map(Number);
  const isValid = Number.isInteger(first) && Number.isInteger(last) && first <= last && last <= 65_535;
  return isValid ? Array.from({ length: last - first + 1 }, (_, index) => first + index) : [];
}

export interface PortConfig {
  readonly Protocol: string;
  readonly TargetPort: number;
  readonly PublishedPort?: number | undefined;
  readonly PublishMode: string;
}

export function translatePorts(service: ComposeService): readonly PortConfig[] {
  const ports: PortConfig[] = (service.ports ?? []).flatMap((port) =>
    listPublishedPorts(port).map((published) => ({
      Protocol: (port.protocol ?? 'tcp').toLowerCase(),
      TargetPort: port.target,
      ...omitEmpty({ PublishedPort: toNonZero(published) }),
      PublishMode: port.mode ?? 'ingress',
    })),
  );
  // Entries that differ only in their host address are one port to Swarm.
  return [...new Map(ports.map((port) => [JSON.stringify(port), port])).values()].sort(
    (a, b) =>
      (a.PublishedPort ?? 0) - (b.PublishedPort ?? 0) ||
      a.TargetPort - b.TargetPort ||
      compareText(a.Protocol, b.Protocol) ||
      compareText(a.PublishMode, b.PublishMode),
  );
}
