// Chooses the proxy for a URL from the proxy variables. Node's agents do the proxying, but their own reading of the
// variables differs from curl's and git's: they ignore a proxy without a scheme, and subdomains and networks in no_proxy.
import { BlockList, isIP } from 'node:net';
import { Fault } from '../../../core/fault.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** Ends a CONNECT request that the proxy never answers. It does not limit requests inside the tunnel. */
const TUNNEL_TIMEOUT_MS = 60_000;

/** Returns the options that make an HTTP or HTTPS agent reach `target` as the proxy variables require. */
export function createProxyOptions(target: URL, env: Environment): { proxyEnv?: Environment; timeout?: number } {
  const proxy = selectProxy(target, env);
  return proxy === null ? {} : { proxyEnv: { http_proxy: proxy, https_proxy: proxy }, timeout: TUNNEL_TIMEOUT_MS };
}

/** Returns null for a direct connection. Errors never quote the proxy's URL, which may contain a password. */
export function selectProxy(target: URL, env: Environment): string | null {
  const findName = (name: string): string | undefined => [name, name.toUpperCase()].find((spelling) => env[spelling]);
  const name = findName(target.protocol === 'https:' ? 'https_proxy' : 'http_proxy');
  const exceptions = (env[findName('no_proxy') ?? ''] ?? '').toLowerCase().split(/[\s,]+/);
  if (name === undefined || exceptions.some((exception) => matchesException(target, exception))) return null;
  const value = (env[name] ?? '').trim();
  const proxy = URL.parse(value.includes('://') ? value : `http://${value}`);
  if (proxy === null || !['http:', 'https:'].includes(proxy.protocol) || /%(?![0-9a-f]{2})/i.test(proxy.href))
    throw new Fault(
      'ARCHIVE_DENIED',
      `cannot reach ${target.host}: ${name} is not the URL of an HTTP or HTTPS proxy; correct it, or add ${target.hostname} to no_proxy`,
    );
  return proxy.href;
}

/** An exception is `*`, a network, or a domain or address with an optional port. A domain includes its subdomains. */
function matchesException(target: URL, exception: string): boolean {
  if (exception === '*') return true;
  const host = target.hostname.replace(/^\[|\]$|\.$/g, '');
  const [, network, bits] = /^(.+)\/(\d{1,3})$/.exec(exception) ?? [];
  if (network !== undefined) return isInNetwork(host, network, Number(bits));
  const [, name = exception, port] = /^(\[.+\]|[^:]+):(\d+)$/.exec(exception) ?? [];
  if (port !== undefined && port !== (target.port || (target.protocol === 'https:' ? '443' : '80'))) return false;
  const domain = name.replace(/^\[|\]$|^\*?\.|\.$/g, '');
  return domain !== '' && (host === domain || (isIP(host) === 0 && host.endsWith(`.${domain}`)));
}

function isInNetwork(host: string, network: string, bits: number): boolean {
  const version = isIP(host);
  if (version === 0 || isIP(network) !== version || bits > (version === 4 ? 32 : 128)) return false;
  const family = version === 4 ? 'ipv4' : 'ipv6';
  const networks = new BlockList();
  networks.addSubnet(network, bits, family);
  return networks.check(host, family);
}
