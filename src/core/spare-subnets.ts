// Chooses subnets outside Docker's address pools for the networks of temporary stacks.
import { asFields } from './json.ts';
import { FIRST_BOOT_SUFFIX } from './state/stack-id.ts';
import { subnetsOverlap } from './subnets.ts';
import type { NamedSpec } from './swarm/objects.ts';

/** Docker's default pools begin after the first range. Both are private, as the access rules of applications expect. */
const PRIVATE_RANGES = ['172.16', '10.255'];
/** Reserved for benchmarks, so that a route to one of them hides no real network behind the host's gateway. */
const RESERVED_RANGES = ['198.19', '198.18'];
/** A shorter prefix is a default route, or one of the halves with which a VPN replaces it. */
const MIN_ROUTE_PREFIX = 8;

/** The bridge of a drill, rehearsal or opened backup has no address, so the host gets no route to it. */
const isHostless = (spec: NamedSpec): boolean =>
  spec['Internal'] === true && asFields(spec['Options'])['com.docker.network.bridge.inhibit_ipv4'] === 'true';

export const isScratchNetwork = (spec: NamedSpec): boolean =>
  isHostless(spec) || (spec.Labels?.['com.docker.compose.project'] ?? '').endsWith(FIRST_BOOT_SUFFIX);

/** Lists the subnets that overlap none of the `taken` ones. Each range is used from its end, which people use last. */
export const listSpareSubnets = (spec: NamedSpec, taken: readonly string[]): readonly string[] =>
  [...(isHostless(spec) ? PRIVATE_RANGES : []), ...RESERVED_RANGES]
    .flatMap((range) => Array.from({ length: 256 }, (_, index) => `${range}.${255 - index}.0/24`))
    .filter((subnet) => !taken.some((other) => subnetsOverlap(subnet, other)));

/** Reads the destinations of all routing tables from /proc/net/fib_trie, where each address is followed by its prefixes. */
export function parseRoutes(trie: string): readonly string[] {
  const routes = new Set<string>();
  for (const [, address, prefixes = ''] of trie.matchAll(/\|-- ([\d.]+)((?:\s+\/\d+ .*)+)/g))
    for (const [, prefix] of prefixes.matchAll(/\/(\d+) /g))
      if (Number(prefix) >= MIN_ROUTE_PREFIX) routes.add(`${address}/${prefix}`);
  return [...routes];
}
