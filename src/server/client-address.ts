// Finds the address of a request's client, which may be behind reverse proxies.
import type { IncomingMessage } from 'node:http';
import { BlockList, isIP, type Socket } from 'node:net';
import { UNIX_PEER } from './settings.ts';

const getFamily = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 6 ? 'ipv6' : 'ipv4');

/** A firewall needs an IPv4 address in its usual form, also if the server listens on IPv6. */
const unmapIpv4 = (address: string): string => address.replace(/^::ffff:(?=\d+\.)/i, '');

/** Some proxies append the client's port. */
const stripPort = (entry: string): string => entry.replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, '$1$2');

/** Returns the peer's address. A Unix socket has none, but neither has a closed TCP socket, which yields `unknown`. */
const getPeer = ({ remoteAddress, destroyed }: Socket): string =>
  unmapIpv4(remoteAddress ?? (destroyed ? 'unknown' : UNIX_PEER));

export class ClientAddresses {
  readonly #proxies = new BlockList();
  readonly #trustsUnixPeers: boolean;

  /** Takes addresses, networks in CIDR notation, and `unix`. */
  constructor(trustedProxies: readonly string[]) {
    this.#trustsUnixPeers = trustedProxies.includes(UNIX_PEER);
    for (const [address = '', bits] of trustedProxies.map((entry) => entry.split('/')))
      if (bits !== undefined) this.#proxies.addSubnet(address, Number(bits), getFamily(address));
      else if (address !== UNIX_PEER) this.#proxies.addAddress(address, getFamily(address));
  }

  /**
   * Returns the client's address: the last one in the chain that is not a trusted proxy. Each proxy appends its peer to
   * X-Forwarded-For, so all earlier entries may be forged.
   */
  find({ socket, headers }: IncomingMessage): string {
    let address = getPeer(socket);
    const forwarded = String(headers['x-forwarded-for'] ?? '').split(',');
    while (this.#isProxy(address)) {
      const entry = stripPort(forwarded.pop()?.trim() ?? '');
      if (isIP(entry) === 0) break;
      address = unmapIpv4(entry);
    }
    return address;
  }

  ignoresForwarding({ socket, headers }: IncomingMessage): boolean {
    return headers['x-forwarded-for'] !== undefined && !this.#isProxy(getPeer(socket));
  }

  #isProxy(address: string): boolean {
    return address === UNIX_PEER ? this.#trustsUnixPeers : this.#proxies.check(address, getFamily(address));
  }
}
