// Finds the networks that a container is not attached to as its service declares.

import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { hasField, readSetting } from '../state/service-fields.ts';
import type { Cause } from './change.ts';
import type { ServiceContext } from './context.ts';

interface BrokenAttachment {
  readonly network: DesiredService['networks'][number];
  readonly cause: Cause;
  readonly detail: string;
}

export function listBrokenAttachments(
  { desired, network: { idByName } }: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
): readonly BrokenAttachment[] {
  return service.networks.flatMap((network): BrokenAttachment[] => {
    const { name } = network;
    if (!container.networks.some((net) => net.name === name && (net.id === idByName.get(name) || net.id === '')))
      return [{ network, cause: 'disconnected', detail: name }];
    const aliases = container.detail?.aliases[name];
    const lostAliases = network.aliases.filter((alias) => aliases && !aliases.includes(alias));
    const lost = lostAliases.length > 0 ? lostAliases : listLostAddresses(desired, service, container, name);
    const cause = lostAliases.length > 0 ? 'alias-lost' : 'address-lost';
    return lost.length > 0 ? [{ network, cause, detail: `${lost.join(', ')} on ${name}` }] : [];
  });
}

/** Docker 26 ignores the MAC address of a container that is connected after its creation. */
export const hasFixedMacAddress = (desired: Desired, service: DesiredService, network: string): boolean =>
  hasField(service, 'mac_address') || hasField(service, `networks.${findKey(desired, network)}.mac_address`);

const findKey = ({ networks }: Desired, network: string): string | undefined =>
  networks.find(({ name }) => name === network)?.key;

/**
 * Lists the service's fixed addresses that the container lacks. An IPv6 address has many spellings, and a masked one
 * cannot be compared, so for those any fixed address of the same family will do.
 */
function listLostAddresses(
  desired: Desired,
  service: DesiredService,
  { detail }: ObservedContainer,
  network: string,
): readonly string[] {
  const actual = detail?.addresses?.[network];
  if (!actual) return [];
  return (['ipv4_address', 'ipv6_address'] as const).filter((field) => {
    const declared = readSetting(service, `networks.${findKey(desired, network)}.${field}`);
    if (declared === undefined) return false;
    if (field === 'ipv6_address') return !actual.some((address) => address.includes(':'));
    return !actual.some((address) => (declared === null ? !address.includes(':') : address === declared));
  });
}
