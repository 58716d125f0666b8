// Connects a command to a controller's HTTP API. It reads no configuration and opens no state directory.
import { RealClock } from '../adapters/clock/real-clock.ts';
import { type ApiEndpoint, createApiConnection } from '../adapters/http/api-connection.ts';
import { hasCertificate } from '../adapters/http/credential-files.ts';
import { redactor } from '../adapters/process/redact.ts';
import { connectServices } from '../app/remote/remote-services.ts';
import type { SharedServices } from '../app/remote/shared-services.ts';
import type { ServerOptions } from '../cli/command.ts';
import { omitUndefined } from '../core/json.ts';
import { UsageError } from '../core/usage-error.ts';
import { readVersion } from './package-files.ts';

const ADDRESS_HELP = 'write https://HOST[:PORT][/PATH], http://HOST[:PORT][/PATH] or unix:///PATH';
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])$/;

export async function connectToServer(options: ServerOptions): Promise<SharedServices> {
  const { address, token, ca, warn, stop } = options;
  const { url, socketPath } = parseAddress(address);
  if (!/^[\x21-\x7e]+$/.test(token))
    throw new UsageError('the API token must be one word of printable ASCII characters');
  redactor.add(token);
  if (ca !== undefined) checkCertificate(ca, url);
  if (url.protocol === 'http:' && !LOOPBACK.test(url.hostname))
    warn(`warning: the token is sent to ${url.host} without encryption; use https://`);
  const endpoint: ApiEndpoint = { address, url, token, ...omitUndefined({ socketPath, ca }) };
  return connectServices(createApiConnection(endpoint), new RealClock(), readVersion(), stop);
}

/** Errors never quote the address, because it may contain a token. */
function parseAddress(address: string): Pick<ApiEndpoint, 'url' | 'socketPath'> {
  const socketPath = /^unix:(?:\/\/)?(\/.+)$/.exec(address)?.[1];
  if (socketPath !== undefined) return { url: new URL('http://localhost'), socketPath };
  const url = URL.parse(address);
  if (url === null || !['http:', 'https:'].includes(url.protocol))
    throw new UsageError(`the server's address is not valid\n  help     ${ADDRESS_HELP}`);
  if (url.username !== '' || url.password !== '' || url.search !== '' || url.hash !== '')
    throw new UsageError(
      `the server's address cannot contain credentials, a query or a fragment\n  help     pass the token with --token-file or WINDLASS_API_TOKEN`,
    );
  return { url };
}

function checkCertificate(ca: string, url: URL): void {
  if (url.protocol !== 'https:')
    throw new UsageError('a CA file is given, but the address of the server does not start with https://');
  if (!hasCertificate(ca)) throw new UsageError('the CA file contains no certificate in PEM format');
}
