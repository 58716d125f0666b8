// Sends requests to the HTTP API of OpenBao or HashiCorp Vault. It follows no redirect, because that could send the
// token to another host.
import { type IncomingMessage, request as requestHttp } from 'node:http';
import { request as requestHttps } from 'node:https';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { Fault } from '../../core/fault.ts';
import { isMap, parseJsonMap } from '../../core/json.ts';
import { isTlsErrorCode } from '../docker/api/tls.ts';
import { readCaFile } from '../http/credential-files.ts';

export interface VaultConnection {
  readonly address: string;
  readonly namespace?: string;
  /** A PEM file whose certificates replace the default CAs. It is read for each request, so it can be rotated. */
  readonly caFile?: string;
  /** Called for each request, so that a replaced token takes effect at once. */
  token(): string | Promise<string>;
  /** Receives the token and every plaintext value before they are used. */
  readonly redactor: { add(value: string): void };
  /** The time limit for one request, including its response body. */
  readonly timeoutMs?: number;
}

export interface VaultRequest {
  readonly method: string;
  readonly path: string;
  /** Names the requested resource in error messages. */
  readonly description: string;
  readonly body?: unknown;
  /** The error statuses that the caller handles. */
  readonly accept?: readonly number[];
  readonly signal?: AbortSignal;
}

export interface VaultResponse {
  readonly status: number;
  /** Null only for an accepted error status whose body is not a JSON object. */
  readonly body: Readonly<Record<string, unknown>> | null;
  /** The server's time in whole seconds, or null if the response has no date. */
  readonly serverTimeMs: number | null;
}

export interface VaultClient {
  readonly origin: string;
  /** Throws VAULT_DENIED or VAULT_UNREACHABLE. */
  send(request: VaultRequest): Promise<VaultResponse>;
  createUnreachableFault(problem: string): Fault;
}

const TIMEOUT_MS = 10_000;
const MAX_RESPONSE_BYTES = 1024 * 1024;

export function openVaultClient(connection: VaultConnection): VaultClient {
  const base = parseAddress(connection.address);
  const { origin } = base;
  const { namespace, caFile } = connection;
  if (caFile !== undefined && base.protocol !== 'https:')
    throw new Fault('USAGE', 'vault.caFile requires an https URL in vault.address');

  const unreachable = (problem: string, cause?: unknown): Fault =>
    new Fault('VAULT_UNREACHABLE', `the vault at ${origin} ${problem}`, { data: { address: origin }, cause });

  async function exchange({ method, path, body, signal }: VaultRequest, token: string): Promise<VaultResponse> {
    connection.redactor.add(token);
    const encodedPath = path.split('/').map(encodeURIComponent).join('/');
    const url = `${base.href.replace(/\/$/, '')}/v1/${encodedPath}${method === 'LIST' ? '?list=true' : ''}`;
    const deadline = AbortSignal.timeout(connection.timeoutMs ?? TIMEOUT_MS);
    const options = {
      method: method === 'LIST' ? 'GET' : method,
      headers: {
        'X-Vault-Token': token,
        'X-Vault-Request': 'true',
        ...(namespace === undefined ? {} : { 'X-Vault-Namespace': namespace }),
        ...(body === undefined ? {} : { 'Content-Type': 'application/json' }),
      },
      ...(caFile === undefined ? {} : { ca: await readCa(caFile) }),
      signal: signal === undefined ? deadline : AbortSignal.any([deadline, signal]),
    };
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        (base.protocol === 'https:' ? requestHttps : requestHttp)(url, options, resolve)
          .on('error', reject)
          .end(body === undefined ? undefined : JSON.stringify(body));
      });
      const bytes = await readAtMost(response, MAX_RESPONSE_BYTES);
      if (bytes === null) throw unreachable(`sent a response larger than ${MAX_RESPONSE_BYTES} bytes`);
      return {
        status: response.statusCode ?? 0,
        body: parseBody(bytes.toString()),
        serverTimeMs: Date.parse(response.headers.date ?? '') || null,
      };
    } catch (error) {
      if (error instanceof Fault) throw error;
      if (deadline.aborted) throw unreachable('did not respond in time', error);
      const { code = '' } = error as NodeJS.ErrnoException;
      if (isTlsErrorCode(code))
        throw unreachable(`failed the TLS handshake (${code}); check vault.address and vault.caFile`, error);
      throw unreachable('cannot be reached', error);
    }
  }

  return {
    origin,
    createUnreachableFault: unreachable,
    async send(request) {
      const token = await connection.token();
      let response = await exchange(request, token);
      // An agent may have replaced and revoked the token while the request was under way.
      if (response.status === 403 && (await connection.token()) !== token)
        response = await exchange(request, await connection.token());
      const { status, body } = response;
      if (request.accept?.includes(status)) return response;
      const detail = formatServerErrors(body);
      if (status === 403 || status === 401)
        throw new Fault(
          'VAULT_DENIED',
          `the vault at ${origin} denied ${request.method} on ${request.description}${detail}`,
          {
            data: { address: origin, path: request.path },
          },
        );
      if (status < 200 || status > 299) throw unreachable(`responded with status ${status}${detail}`);
      if (body === null) throw unreachable('sent a response that is not a JSON object');
      return response;
    },
  };
}

function readCa(path: string): Promise<string> {
  return readCaFile(
    path,
    (reason) => new Fault('VAULT_UNREACHABLE', `vault.caFile ${path} ${reason}`, { data: { path } }),
  );
}

const parseBody = (text: string): VaultResponse['body'] => (text === '' ? {} : parseJsonMap(text));

function parseAddress(text: string): URL {
  const url = URL.parse(text);
  if (url === null) throw new Fault('USAGE', 'vault.address is not a valid URL');
  // Do not quote the URL, because it may contain a password.
  if (url.username !== '' || url.password !== '' || url.search !== '' || !/^https?:$/.test(url.protocol))
    throw new Fault('USAGE', 'vault.address must be an http or https URL without credentials or a query');
  return url;
}

/** Formats the server's error messages as a suffix of limited length, or returns '' if there are none. */
export function formatServerErrors(body: unknown): string {
  const errors = isMap(body) ? body['errors'] : undefined;
  if (!Array.isArray(errors) || errors.length === 0) return '';
  return `: ${errors.map(String).join('; ').replace(/\s+/g, ' ').slice(0, 200)}`;
}
