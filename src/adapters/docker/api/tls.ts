// Loads the certificates for an engine behind TLS, and recognises a failed handshake.
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext, type SecureContext } from 'node:tls';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import type { EngineHost } from './endpoint.ts';

const MAX_PEM_BYTES = 1024 * 1024;

export interface TlsOptions {
  readonly secureContext?: SecureContext;
}

/** As in the Docker CLI, ca.pem is required and the client certificate is optional. */
export function readTlsOptions({ url, certificates, node = 'local' }: EngineHost): TlsOptions {
  if (certificates === null) return {};
  const read = (name: string): Buffer => {
    const path = join(certificates, name);
    const stats = statSync(path);
    if (!stats.isFile() || stats.size === 0 || stats.size > MAX_PEM_BYTES)
      throw new Error(`${name} is not a PEM file of at most 1 MiB`);
    return readFileSync(path);
  };
  try {
    const hasClientCertificate = ['cert.pem', 'key.pem'].some((name) => existsSync(join(certificates, name)));
    const client = hasClientCertificate ? { cert: read('cert.pem'), key: read('key.pem') } : {};
    return { secureContext: createSecureContext({ ca: read('ca.pem'), ...client }) };
  } catch (cause) {
    throw new Fault(
      'ENGINE_UNREACHABLE',
      `cannot load the TLS certificates for ${url} from ${certificates}: ${getErrorMessage(cause)}. Set nodes.${node}.tlsDirectory to a directory with ca.pem, cert.pem and key.pem`,
      { data: { host: url, directory: certificates }, cause },
    );
  }
}

/** Matches the error codes of Node.js and OpenSSL for a rejected certificate, and for a peer that does not use TLS. */
export const isTlsErrorCode = (code: string): boolean =>
  /^(ERR_(TLS|SSL)_|UNABLE_TO_|INVALID_(CA|PURPOSE)$|EPROTO$)|CERT/.test(code);
