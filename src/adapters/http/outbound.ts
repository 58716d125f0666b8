// Opens requests to outside services, with the proxy variables and the CA certificates that git would use.
import { Agent as HttpAgent, type IncomingMessage, request as requestHttp } from 'node:http';
import { Agent as HttpsAgent, request as requestHttps } from 'node:https';
import { createSecureContext, getCACertificates, type SecureContext } from 'node:tls';
import { readCaFile } from './credential-files.ts';
import { createProxyOptions, type Environment, GIT_PROXY_VARIABLES } from './proxy.ts';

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
  /** Creates the error for a proxy variable that cannot be used. */
  readonly createError: (problem: string) => Error;
}

let defaultTrust: SecureContext | undefined;

/** Trusts the certificates in `caFile`, or without it the default ones. */
export async function loadTrust(
  caFile: string | undefined,
  createError: (problem: string) => Error,
): Promise<{ secureContext: SecureContext }> {
  if (caFile) {
    const ca = await readCaFile(caFile, (reason) => createError(`the CA file ${caFile} ${reason}`));
    return { secureContext: createSecureContext({ ca }) };
  }
  // Git trusts the CAs of the operating system, which Node.js ignores by default.
  defaultTrust ??= createSecureContext({ ca: [...getCACertificates('default'), ...getCACertificates('system')] });
  return { secureContext: defaultTrust };
}

/** Resolves when the response's headers arrive. Follows no redirect. An error may contain the proxy's password. */
export function openRequest(
  { method, url, headers, body, signal }: OutboundRequest,
  { env, trust, timeoutMs, createError }: OutboundOptions,
): Promise<IncomingMessage> {
  const isHttps = url.protocol === 'https:';
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const proxy = createProxyOptions(url, env, GIT_PROXY_VARIABLES, createError);
    const agent = new (isHttps ? HttpsAgent : HttpAgent)({ ...proxy, timeout: timeoutMs });
    // A request that still waits for its tunnel does not report an abort.
    signal.addEventListener('abort', () => reject(signal.reason), { once: true });
    (isHttps ? requestHttps : requestHttp)(url, { method, headers, agent, signal, ...trust }, resolve)
      .on('error', reject)
      .end(body);
  });
}
