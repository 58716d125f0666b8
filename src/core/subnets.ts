// Compares IP addresses and subnets as numbers, because an IPv6 address has many spellings.

const IPV4 = /^\d{1,3}(?:\.\d{1,3}){3}$/;

/** Ignores a prefix length. Returns null for text that is no address. */
export function parseAddress(text: string): bigint | null {
  const [address = ''] = text.split('/');
  if (IPV4.test(address)) return address.split('.').reduce((sum, part) => (sum << 8n) + BigInt(part), 0n);
  const groups = URL.parse(`http://[${address}]`)?.hostname.slice(1, -1).split('::');
  if (!groups) return null;
  const [head = [], tail = []] = groups.map((half) => (half ? half.split(':') : []));
  const all = [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail];
  return all.reduce((sum, group) => (sum << 16n) + BigInt(`0x${group}`), 0n);
}

function parseSubnet(text: string): { address: bigint; bits: number; prefix: number } | null {
  const address = parseAddress(text);
  const bits = text.includes(':') ? 128 : 32;
  const prefix = Number(/\/(\d+)$/.exec(text)?.[1]);
  return address !== null && prefix <= bits ? { address, bits, prefix } : null;
}

/** Whether two subnets in CIDR notation have an address in common. */
export function subnetsOverlap(first: string, second: string): boolean {
  const [a, b] = [parseSubnet(first), parseSubnet(second)];
  if (!a || !b || a.bits !== b.bits) return false;
  const hostBits = BigInt(a.bits - Math.min(a.prefix, b.prefix));
  return a.address >> hostBits === b.address >> hostBits;
}
