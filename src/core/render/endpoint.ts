// How Compose attaches a container to a network. The engine forgets all of it when the container is disconnected.
import type { ComposeProject } from '../compose/project.ts';
import type { ObservedContainer } from '../state/observed.ts';

export interface Endpoint {
  readonly aliases: readonly string[];
  readonly ipv4Address?: string | undefined;
  readonly ipv6Address?: string | undefined;
  readonly linkLocalIps?: readonly string[] | undefined;
  readonly driverOptions?: Readonly<Record<string, string>> | undefined;
  readonly gatewayPriority?: number | undefined;
  /** Each is `CONTAINER:ALIAS`. */
  readonly links?: readonly string[] | undefined;
}

type Replica = Pick<ObservedContainer, 'name' | 'service' | 'number'>;

const INTERFACE_NAME_OPTION = 'com.docker.network.endpoint.ifname';

/** `containers` are those of the project. */
export function readEndpoint(
  project: ComposeProject,
  container: Replica,
  networkKey: string,
  containers: readonly Replica[],
): Endpoint {
  const use = project.services[container.service]?.networks?.[networkKey] ?? {};
  return {
    aliases: [container.name, container.service, ...(use.aliases ?? [])],
    ipv4Address: use.ipv4_address,
    ipv6Address: use.ipv6_address,
    linkLocalIps: use.link_local_ips,
    driverOptions: use.interface_name
      ? { ...use.driver_opts, [INTERFACE_NAME_OPTION]: use.interface_name }
      : use.driver_opts,
    gatewayPriority: use.gw_priority,
    links: listLinks(project, container, containers),
  };
}

function listLinks(project: ComposeProject, { service, number }: Replica, containers: readonly Replica[]): string[] {
  const { links = [], external_links: external = [] } = project.services[service] ?? {};
  const internal = links.flatMap((link) => {
    const [target, alias = target] = link.split(':');
    const aliases = [alias, `${target}-${number}`, `${project.name}-${target}-${number}`];
    return containers
      .filter((other) => other.service === target)
      .flatMap(({ name }) => aliases.map((linkName) => `${name}:${linkName}`));
  });
  return [...internal, ...external.map((link) => (link.includes(':') ? link : `${link}:${link}`))];
}
