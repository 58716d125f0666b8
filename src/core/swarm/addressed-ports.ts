// Finds the ports that a Compose file binds to one address of the host. Swarm publishes such a port on every address.
import type { ComposeProject } from '../compose/project.ts';
import type { AddressedPort } from './desired.ts';
import { listPublishedPorts } from './translate/networks.ts';

export const isEveryAddress = (address: unknown): boolean => ['', '0.0.0.0', '::', '[::]'].includes(String(address));

/** A port whose number Swarm chooses is known by its port in the container. */
export const formatPortKey = (published: number | undefined, target: number, protocol = 'tcp'): string =>
  `${published || `:${target}`}/${protocol.toLowerCase()}`;

/** It leaves out a port that the file publishes on every address too. */
export function listAddressedPorts({ services }: ComposeProject): readonly AddressedPort[] {
  return Object.entries(services).flatMap(([service, { ports = [] }]) => {
    const all = ports.flatMap((entry) =>
      listPublishedPorts(entry).map((published) => ({
        service,
        address: entry.host_ip ?? '',
        port: formatPortKey(published, entry.target, entry.protocol),
      })),
    );
    const open = new Set(all.filter(({ address }) => isEveryAddress(address)).map(({ port }) => port));
    return all.filter(({ port }) => !open.has(port));
  });
}

export const formatAddressedPort = ({ service, address, port }: AddressedPort): string =>
  `port ${port} of service ${service} on every address, and not only on ${address}`;
