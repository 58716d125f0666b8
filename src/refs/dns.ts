// Resolves ref+dns://NAME/a, /aaaa and /srv to a sorted, comma-separated list of records, which may be empty.

import { Fault } from '../core/fault.ts';
import { DNS_KINDS, RUNTIME_PATHS } from '../core/spec/ref.ts';
import { type RefResolver, unknownRefKeyFault } from './registry.ts';

export type DnsKind = (typeof DNS_KINDS)[number];

/** Returns the records as text (`host:port` for SRV), or none if they do not exist. Throws if the DNS query fails. */
export type DnsLookup = (name: string, kind: DnsKind) => Promise<readonly string[]>;

const HOST_NAME = /^(?=.{1,253}$)[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,62})(?:\.[A-Za-z0-9_][A-Za-z0-9_-]{0,62})*\.?$/;

export function createDnsResolver(lookup: DnsLookup): RefResolver {
  return async (path) => {
    const slash = path.lastIndexOf('/');
    const name = path.slice(0, Math.max(0, slash));
    const kind = DNS_KINDS.find((candidate) => candidate === path.slice(slash + 1));
    if (kind === undefined || slash < 0) throw unknownRefKeyFault('dns', path, RUNTIME_PATHS.dns);
    if (!HOST_NAME.test(name)) throw new Fault('USAGE', `ref+dns://${path}: "${name}" is not a valid host name`);
    return [...(await lookup(name, kind))].sort().join(',');
  };
}
