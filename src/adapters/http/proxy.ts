// Chooses the proxy for a URL from the proxy variables. Node's agents and git do the proxying, but each understands only
// some forms of no_proxy, so the choice is made here for all of them.
import { BlockList, isIP } from 'node:net';

export type Environment = Readonly<Record<string, string | undefined>>;

/** For each scheme, the variables that name its proxy. The first one that is set counts. */
type ProxyVariables = Readonly<Record<'http' | 'https', readonly string[]>>;

/** Git falls back to all_proxy and ignores HTTP_PROXY. The forge and notifications take the same way as git. */
export const GIT_PROXY_VARIABLES: ProxyVariables = {
  http: ['http_proxy', 'all_proxy', 'ALL_PROXY'],
  https: ['https_proxy', 'HTTPS_PROXY', 'all_proxy', 'ALL_PROXY'],
};

/**
 * S3 has its own list of proxy variables, with HTTP_PROXY and without all_proxy. One list for all clients would send
 * some direct requests through a proxy, or the other way round.
 */
export const S3_PROXY_VARIABLES: ProxyVariables = {
  http: ['http_proxy', 'HTTP_PROXY'],
  https: ['https_proxy', 'HTTPS_PROXY'],
};

/** The options of an HTTP or HTTPS agent. They are empty for a direct connection. */
export interface ProxyOptions {
  readonly proxyEnv?: Environment;
  readonly timeout?: number;
}

/** Ends a CONNECT request that the proxy never answers. It does not limit requests inside the tunnel. */
const TUNNEL_TIMEOUT_MS = 60_000;

/**
 * Returns the agent options that send requests for `target` through its proxy, if it has one. The text for
 * `createError` never quotes the proxy's URL, which may contain a password.
 */
export function createProxyOptions(
  target: URL,
  env: Environment,
  variables: ProxyVariables,
  createError: (problem: string) => Error,
): ProxyOptions {
  const name = variables[target.protocol === 'https:' ? 'https' : 'http'].find((candidate) => env[candidate]);
  if (name === undefined || isExempt(target, env)) return {};
  const value = (env[name] ?? '').trim();
  const proxy = URL.parse(value.includes('://') ? value : `http://${value}`);
  // Node.js would ignore another kind of proxy and connect directly.
  if (proxy === null || !['http:', 'https:'].includes(proxy.protocol) || /%(?![0-9a-f]{2})/i.test(proxy.href))
    throw createError(`${name} is not the URL of an HTTP or HTTPS proxy; correct it, or add the host to no_proxy`);
  return { proxyEnv: { http_proxy: proxy.href, https_proxy: proxy.href }, timeout: TUNNEL_TIMEOUT_MS };
}

/** Returns the variables for git, with an exempt host added to no_proxy by name, which every version of curl accepts. */
export function addExemptHost(target: URL, env: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  if (!isExempt(target, env)) return env;
  const exceptions = readExceptions(env);
  // The other entries stay for redirects. Curl accepts `*` only on its own.
  return { ...env, no_proxy: exceptions === '*' ? '*' : `${getHost(target)},${exceptions}` };
}

const readExceptions = (env: Environment): string => env['no_proxy'] || env['NO_PROXY'] || '';

const getHost = (target: URL): string => target.hostname.replace(/^\[|\]$|\.$/g, '');

function isExempt(target: URL, env: Environment): boolean {
  const host = getHost(target);
  const ownPort = new RegExp(`:${target.port || (target.protocol === 'https:' ? 443 : 80)}$`);
  return readExceptions(env)
    .toLowerCase()
    .replace(/\s*-\s*/g, '-')
    .split(/[\s,]+/)
    .some(
      (entry) =>
        entry === '*' ||
        isInRange(host, entry) ||
        matchesName(host, entry) ||
        matchesName(host, entry.replace(ownPort, '')),
    );
}

/**
 * Matches a host against a no_proxy entry. A domain includes its subdomains. An entry matches the end of an IP address
 * only if the entry starts with a dot.
 */
function matchesName(host: string, entry: string): boolean {
  const name = entry.replace(/^\[|\]$|^\*?\.|\.$/g, '');
  return name !== '' && (host === name || (host.endsWith(`.${name}`) && (isIP(host) === 0 || /^\*?\./.test(entry))));
}

/** Matches `ADDRESS/BITS` and `FIRST-LAST`. Names are not resolved. */
function isInRange(host: string, entry: string): boolean {
  const [, first = '', bits, last = ''] = /^(.+)(?:\/(\d{1,3})|-(.+))$/.exec(entry) ?? [];
  if (isIP(host) === 0 || isIP(first) !== isIP(host)) return false;
  const family = isIP(host) === 4 ? 'ipv4' : 'ipv6';
  const addresses = new BlockList();
  try {
    if (bits === undefined) addresses.addRange(first, last, family);
    else addresses.addSubnet(first, Number(bits), family);
  } catch {
    // Other programs read the same variable, so an entry that makes no sense here is not an error.
    return false;
  }
  return addresses.check(host, family);
}
