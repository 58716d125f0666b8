// Loads the certificates for an engine behind TLS, and recognises a failed handshake.

import { join } from 'node:path';
import { createSecureContext, type SecureContext } from 'node:tls';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { pathExists } from '../../files/disk-calls.ts';
import { readSmallBytes } from '../../files/small-file.ts';
import type { EngineHost } from './endpoint.ts';

const MAX_PEM_BYTES = 1024 * 1024;

export interface TlsOptions {
  readonly secureContext?: SecureContext;
}

/** As in the Docker CLI, ca.pem is required and the client certificate is optional. */
export async function readTlsOptions({ url, certificates, node = 'local' }: EngineHost): Promise<TlsOptions> {
  if (certificates === null) return {};
  const read = async (name: string): Promise<Buffer> => {
    const pem = await readSmallBytes(
      join(certificates, name),
      MAX_PEM_BYTES,
      (reason) => new Error(`${name} ${reason}`),
    );
    if (pem.length === 0) throw new Error(`${name} is empty`);
    return pem;
  };
  const has = (name: string): Promise<boolean> => pathExists(join(certificates, name));
  try {
    const hasClientCertificate = (await has('cert.pem')) || (await has('key.pem'));
    const client = hasClientCertificate ? { cert: await read('cert.pem'), key: await read('key.pem') } : {};
    return { secureContext: createSecureContext({ ca: await read('ca.pem'), ...client }) };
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
