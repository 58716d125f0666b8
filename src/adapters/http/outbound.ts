// Opens requests to outside services, with the proxy variables and the CA certificates that git would use.
import { Agent as HttpAgent, type IncomingMessage, request as requestHttp } from 'node:http';
import { Agent as HttpsAgent, request as requestHttps } from 'node:https';
import { createSecureContext, getCACertificates, type SecureContext } from 'node:tls';

export type Environment = Readonly<Record<string, string | undefined>>;

export interface OutboundRequest {
  readonly method: string;
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | undefined;
  readonly signal: AbortSignal;
}

export interface OutboundOptions {
  readonly env: Environment;
  readonly trust: { readonly secureContext?: SecureContext };
  /** Closes a tunnel that a proxy never completes. */
  readonly timeoutMs: number;
}

let defaultTrust: SecureContext | undefined;

/** Trusts the PEM certificates in `ca`, or without it the default ones. */
export function createTrust(ca: string | undefined): { secureContext: SecureContext } {
  if (ca !== undefined) return { secureContext: createSecureContext({ ca }) };
  // Git trusts the CAs of the operating system, which Node.js ignores by default.
  defaultTrust ??= createSecureContext({ ca: [...getCACertificates('default'), ...getCACertificates('system')] });
  return { secureContext: defaultTrust };
}

/** Call it before `openRequest`: Node.js would ignore another kind of proxy than HTTP and connect directly. */
export function findProxyProblem(url: URL, env: Environment): string | null {
  const proxyEnv = readProxyVariables(env);
  const proxy = url.protocol === 'https:' ? proxyEnv.https_proxy : proxyEnv.http_proxy;
  if (/^$|^https?:/.test(proxy) || isExempt(url, proxyEnv.no_proxy)) return null;
  return 'can be reached only through an HTTP proxy; set https_proxy to one, or add the host to no_proxy';
}

/** Resolves when the response's headers arrive. Follows no redirect. An error may contain the proxy's password. */
export function openRequest(
  { method, url, headers, body, signal }: OutboundRequest,
  { env, trust, timeoutMs }: OutboundOptions,
): Promise<IncomingMessage> {
  const isHttps = url.protocol === 'https:';
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const agent = new (isHttps ? HttpsAgent : HttpAgent)({ proxyEnv: readProxyVariables(env), timeout: timeoutMs });
    // A request that still waits for its tunnel does not report an abort.
    signal.addEventListener('abort', () => reject(signal.reason), { once: true });
    (isHttps ? requestHttps : requestHttp)(url, { method, headers, agent, signal, ...trust }, resolve)
      .on('error', reject)
      .end(body);
  });
}

/** Reads the variables as git does: `all_proxy` is the fallback, and a proxy without a scheme uses HTTP. */
function readProxyVariables(env: Environment): Record<'http_proxy' | 'https_proxy' | 'no_proxy', string> {
  const fallback = env['all_proxy'] || env['ALL_PROXY'] || '';
  const withScheme = (proxy: string): string => (proxy === '' || proxy.includes('://') ? proxy : `http://${proxy}`);
  return {
    http_proxy: withScheme(env['http_proxy'] || fallback),
    https_proxy: withScheme(env['https_proxy'] || env['HTTPS_PROXY'] || fallback),
    no_proxy: env['no_proxy'] || env['NO_PROXY'] || '',
  };
}

function isExempt({ hostname }: URL, noProxy: string): boolean {
  const domains = noProxy.split(',').map((entry) => entry.trim().replace(/^\./, ''));
  return domains.some((domain) => domain === '*' || `.${hostname}`.endsWith(`.${domain}`));
}
