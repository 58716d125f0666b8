// Sends one HTTP request to a forge, through the same proxy and with the same CA certificates as git.
import type { IncomingHttpHeaders } from 'node:http';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { Fault } from '../../core/fault.ts';
import { isTlsErrorCode } from '../docker/api/tls.ts';
import { loadTrust, openRequest } from '../http/outbound.ts';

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

/** Follows no redirect. Throws FORGE_UNREACHABLE if there is no complete response. */
export async function sendRequest(request: HttpRequest, options: TransportOptions): Promise<HttpResponse> {
  const { method, url, body, signal } = request;
  const unreachable = (problem: string): Fault =>
    new Fault('FORGE_UNREACHABLE', `the forge at ${url.origin} ${problem}`);
  const { env, timeoutMs = TIMEOUT_MS } = options;
  const caFile = options.caFile || env['GIT_SSL_CAINFO'] || env['SSL_CERT_FILE'];
  const trust =
    url.protocol === 'https:' ? await loadTrust(caFile, (problem) => new Fault('FORGE_UNREACHABLE', problem)) : {};
  const deadline = AbortSignal.timeout(timeoutMs);
  const abort = signal ? AbortSignal.any([signal, deadline]) : deadline;
  const headers = {
    'User-Agent': 'windlass',
    Accept: 'application/json',
    ...(body === undefined ? {} : { 'Content-Type': 'application/json' }),
    ...request.headers,
  };
  try {
    const response = await openRequest(
      { method, url, headers, body: body === undefined ? undefined : toAsciiJson(body), signal: abort },
      { env, trust, timeoutMs, createError: (problem) => unreachable(`cannot be reached: ${problem}`) },
    );
    const bytes = await readAtMost(response, MAX_RESPONSE_BYTES);
    if (bytes === null) throw unreachable('sent a response larger than 16 MiB');
    return { status: response.statusCode ?? 0, headers: response.headers, text: bytes.toString() };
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

/**
 * Serializes JSON with all non-ASCII characters escaped, because Gitea 1.25 corrupts a multi-byte character that falls
 * on a boundary of its read buffer.
 */
function toAsciiJson(value: unknown): string {
  return JSON.stringify(value).replace(
    /[\u0080-\uffff]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
