// The request with which the engine creates a network of a Compose file.
import type { ComposeNetwork } from '../compose/project.ts';
import type { NamedSpec } from '../swarm/objects.ts';

export function toNetworkSpec(
  name: string,
  definition: ComposeNetwork,
  labels: Readonly<Record<string, string>>,
): NamedSpec {
  const ipam = definition.ipam ?? {};
  return {
    Name: name,
    Driver: definition.driver ?? 'bridge',
    Options: definition.driver_opts ?? {},
    Internal: definition.internal === true,
    Attachable: definition.attachable === true,
    // A family that the file does not set is left to the driver's options and the engine's defaults.
    ...(definition.enable_ipv4 === undefined ? {} : { EnableIPv4: definition.enable_ipv4 }),
    ...(definition.enable_ipv6 === undefined ? {} : { EnableIPv6: definition.enable_ipv6 }),
    IPAM: {
      ...(ipam.driver ? { Driver: ipam.driver } : {}),
      Config: (ipam.config ?? []).map((pool) => ({
        ...(pool.subnet ? { Subnet: pool.subnet } : {}),
        ...(pool.ip_range ? { IPRange: pool.ip_range } : {}),
        ...(pool.gateway ? { Gateway: pool.gateway } : {}),
        ...(pool.aux_addresses ? { AuxiliaryAddresses: pool.aux_addresses } : {}),
      })),
    },
    Labels: { ...(definition.labels ?? {}), ...labels },
  };
}
