// Sends one HTTP request to a forge, through the same proxy and with the same CA certificates as git.
import { Agent as HttpAgent, type IncomingHttpHeaders, type IncomingMessage, request as requestHttp } from 'node:http';
import { Agent as HttpsAgent, request as requestHttps } from 'node:https';
import { createSecureContext, getCACertificates, type SecureContext } from 'node:tls';
import { Fault } from '../../core/fault.ts';
import { isTlsErrorCode } from '../docker/api/tls.ts';
import { readCaFile } from './credential-files.ts';

export interface TransportOptions {
  /** The source of the proxy and CA variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Replaces the default CAs. It is read for each request, so it can be rotated. */
  readonly caFile?: string | undefined;
  /** The time limit for one request, including its response body. */
  readonly timeoutMs?: number;
}

export interface HttpRequest {
  readonly method: string;
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: unknown;
  readonly signal?: AbortSignal | undefined;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

const TIMEOUT_MS = 20_000;
export const MAX_RESPONSE_BYTES = 16 * 1024 * 1024;

let defaultTrust: SecureContext | undefined;

/** Follows no redirect. Throws FORGE_UNREACHABLE if there is no complete response. */
export async function sendRequest(request: HttpRequest, options: TransportOptions): Promise<HttpResponse> {
  const { method, url, body, signal } = request;
  const unreachable = (problem: string): Fault =>
    new Fault('FORGE_UNREACHABLE', `the forge at ${url.origin} ${problem}`);
  const isHttps = url.protocol === 'https:';
  const trust = isHttps ? await loadTrust(options) : {};
  const proxyEnv = readProxyVariables(options.env);
  // Node.js would ignore another kind of proxy and connect directly.
  if (!/^$|^https?:/.test(isHttps ? proxyEnv.https_proxy : proxyEnv.http_proxy) && !isExempt(url, proxyEnv.no_proxy))
    throw unreachable('can be reached only through an HTTP proxy; set https_proxy to one, or add the host to no_proxy');
  const deadline = AbortSignal.timeout(options.timeoutMs ?? TIMEOUT_MS);
  const abort = signal ? AbortSignal.any([signal, deadline]) : deadline;
  const headers = {
    'User-Agent': 'windlass',
    Accept: 'application/json',
    ...(body === undefined ? {} : { 'Content-Type': 'application/json' }),
    ...request.headers,
  };
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    // The agent's timeout closes a tunnel that a proxy never completes.
    const agent = new (isHttps ? HttpsAgent : HttpAgent)({ proxyEnv, timeout: options.timeoutMs ?? TIMEOUT_MS });
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      // A request that still waits for its tunnel does not report an abort.
      abort.addEventListener('abort', () => reject(abort.reason), { once: true });
      (isHttps ? requestHttps : requestHttp)(url, { method, headers, agent, signal: abort, ...trust }, resolve)
        .on('error', reject)
        .end(body === undefined ? undefined : toAsciiJson(body));
    });
    for await (const chunk of response as AsyncIterable<Buffer>) {
      size += chunk.length;
      if (size > MAX_RESPONSE_BYTES) throw unreachable('sent a response larger than 16 MiB');
      chunks.push(chunk);
    }
    return { status: response.statusCode ?? 0, headers: response.headers, text: Buffer.concat(chunks).toString() };
  } catch (error) {
    signal?.throwIfAborted();
    if (error instanceof Fault) throw error;
    if (deadline.aborted) throw unreachable('did not respond in time');
    // Only the code is shown, because the message of a proxy error contains the proxy's password.
    const { code = 'connection failed' } = error as NodeJS.ErrnoException;
    if (isTlsErrorCode(code))
      throw unreachable(`failed the TLS handshake (${code}); for a private CA, set the source's \`caFile\``);
    throw unreachable(`cannot be reached (${code})`);
  }
}

/** Gitea 1.25 corrupts a multi-byte character that falls on a boundary of its read buffer. */
function toAsciiJson(value: unknown): string {
  return JSON.stringify(value).replace(
    /[\u0080-\uffff]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

async function loadTrust({ caFile, env }: TransportOptions): Promise<{ secureContext: SecureContext }> {
  const file = caFile || env['GIT_SSL_CAINFO'] || env['SSL_CERT_FILE'];
  if (file) return { secureContext: createSecureContext({ ca: await readCaFile(file) }) };
  // Git trusts the CAs of the operating system, which Node.js ignores by default.
  defaultTrust ??= createSecureContext({ ca: [...getCACertificates('default'), ...getCACertificates('system')] });
  return { secureContext: defaultTrust };
}

/** Reads the variables as git does: `all_proxy` is the fallback, and a proxy without a scheme uses HTTP. */
function readProxyVariables(env: TransportOptions['env']): Record<'http_proxy' | 'https_proxy' | 'no_proxy', string> {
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
