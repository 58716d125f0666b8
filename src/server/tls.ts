// Creates an HTTPS server that picks up a renewed certificate without a restart.
import { readFileSync } from 'node:fs';
import { createServer, type Server, type ServerOptions } from 'node:https';
import { createSecureContext } from 'node:tls';
import { Fault, getErrorMessage } from '../core/fault.ts';
import type { SecretReporting } from './secret-reader.ts';
import type { TlsSettings } from './settings.ts';

/** The files are checked on a new connection, at most this often. */
const RELOAD_MS = 1_000;

/** Throws LISTEN_FAILED. If the files become invalid later, the previous certificate stays in use. */
export function createTlsServer(tls: TlsSettings, options: ServerOptions, { log, hide }: SecretReporting): Server {
  let loaded = { cert: '', key: '' };
  const loadIfChanged = (): boolean => {
    const pair = { cert: readFileSync(tls.certFile, 'utf8'), key: readFileSync(tls.keyFile, 'utf8') };
    if (pair.cert.trim() === '' || pair.key.trim() === '') throw new Error('a file is empty');
    if (pair.cert === loaded.cert && pair.key === loaded.key) return false;
    createSecureContext(pair);
    hide(pair.key);
    loaded = pair;
    return true;
  };
  const describe = (error: unknown): string =>
    `cannot load the certificate ${tls.certFile} with the key ${tls.keyFile}: ${getErrorMessage(error)}`;
  try {
    loadIfChanged();
  } catch (error) {
    throw new Fault('LISTEN_FAILED', describe(error), { cause: error });
  }
  const server = createServer({ ...options, ...loaded });
  let checkedAtMs = performance.now();
  let problem = '';
  server.prependListener('connection', () => {
    if (performance.now() - checkedAtMs < RELOAD_MS) return;
    checkedAtMs = performance.now();
    try {
      if (loadIfChanged()) server.setSecureContext(loaded);
      problem = '';
    } catch (error) {
      if (describe(error) !== problem)
        log({ level: 'warning', message: `${describe(error)}; the previous certificate stays in use` });
      problem = describe(error);
    }
  });
  return server;
}
