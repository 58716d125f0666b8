// The external networks and volumes that a stack needs on its node, and that its deploy does not create.

import { formatMissingExternal } from '../diff/context.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import { asMap } from '../json.ts';
import type { Desired } from '../state/desired.ts';
import { hasField } from '../state/service-fields.ts';
import { isPredefinedNetwork } from '../swarm/compare-specs.ts';
import { formatMissingNetwork } from '../swarm/diff-networks.ts';
import type { NamedSpec } from '../swarm/objects.ts';
import { NAMESPACE_LABEL } from '../swarm/objects.ts';

export interface External {
  readonly kind: 'network' | 'volume';
  readonly name: string;
  /** Says that it is missing, and how to create it. */
  readonly message: string;
}

/** An external network that was made by hand, so that nothing else would create it on a new host. */
export interface RecordedNetwork {
  /** The body of the Engine API call that creates it. */
  readonly spec: NamedSpec;
  /** A service has a fixed address in it. */
  readonly needsSubnet: boolean;
}

const SPEC_FIELDS = ['Driver', 'Scope', 'Internal', 'Attachable', 'EnableIPv6', 'IPAM', 'Labels'];
/**
 * Swarm assigns this option itself. It is not recorded, because another network may have the same ID by the time of a
 * restore.
 */
const ASSIGNED_OPTION = 'com.docker.network.driver.overlay.vxlanid_list';

/** Returns undefined for a network that Docker or a stack creates, or that gets its settings from another one. */
export function toNetworkSpec(network: NamedSpec): NamedSpec | undefined {
  const { Name, Labels, Options, ConfigFrom } = network;
  const isOwned = Labels?.['com.docker.compose.project'] ?? Labels?.[NAMESPACE_LABEL];
  if (isOwned || isPredefinedNetwork(Name) || asMap(ConfigFrom)['Network']) return undefined;
  return {
    Name,
    ...Object.fromEntries(Object.entries(network).filter(([field]) => SPEC_FIELDS.includes(field))),
    Options: Object.fromEntries(Object.entries(asMap(Options)).filter(([name]) => name !== ASSIGNED_OPTION)),
  };
}

const listExternalNetworks = ({ swarm, networks, services }: Desired): readonly string[] =>
  (swarm
    ? swarm.networks.flatMap(({ spec, isExternal }) => (isExternal ? spec.Name : []))
    : networks.flatMap(({ name, external }) =>
        external && services.some((service) => service.networks.some((used) => used.name === name)) ? name : [],
      )
  ).filter((name) => !isPredefinedNetwork(name));

/** Returns null if the network does not exist. */
function findNetwork(
  { swarm }: Desired,
  index: ObservedIndex,
  name: string,
): { readonly spec?: NamedSpec | undefined } | null {
  if (!swarm) return index.networksByName.get(name)?.[0] ?? null;
  const network = index.observed.swarm?.networks.find(({ Name }) => Name === name);
  return network ? { spec: toNetworkSpec(network) } : null;
}

/**
 * Lists the stack's external networks that were created by hand, with the settings to create them again. A network that
 * is missing now keeps its entry from `recorded`.
 */
export const listHandMadeNetworks = (
  desired: Desired,
  index: ObservedIndex,
  recorded: readonly RecordedNetwork[],
): readonly RecordedNetwork[] =>
  listExternalNetworks(desired).flatMap((name) => {
    const { spec } = findNetwork(desired, index, name) ?? recorded.find(({ spec }) => spec.Name === name) ?? {};
    const needsSubnet = desired.services.some((service) => hasField(service, /^networks\..*\.ipv[46]_address$/));
    return spec ? { spec, needsSubnet } : [];
  });

/** `restored` names the external volumes that a restore creates. Swarm creates any volume that a task mounts. */
export function listMissingExternals(
  desired: Desired,
  index: ObservedIndex,
  restored: readonly string[],
): readonly External[] {
  const { swarm, volumes, services } = desired;
  const describe = (kind: External['kind'], name: string): External => ({
    kind,
    name,
    message: swarm ? formatMissingNetwork(name) : formatMissingExternal(kind, name),
  });
  return [
    ...listExternalNetworks(desired).flatMap((name) =>
      findNetwork(desired, index, name) ? [] : describe('network', name),
    ),
    ...(swarm ? [] : volumes)
      .filter(({ name, external }) => external && !index.volumes.has(name) && !restored.includes(name))
      .filter(({ name }) => services.some((service) => service.volumes.includes(name)))
      .map(({ name }) => describe('volume', name)),
  ];
}

export const createsExternal = ({ networks, volumes }: Desired, { kind, name }: External): boolean =>
  (kind === 'network' ? networks : volumes).some((declared) => declared.name === name && !declared.external);
