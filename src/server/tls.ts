// Creates an HTTPS server that picks up a renewed certificate without a restart.
import { createServer, type Server, type ServerOptions } from 'node:https';
import { createSecureContext } from 'node:tls';
import { Fault, getErrorMessage } from '../core/fault.ts';
import type { SecretPorts } from './secret-reader.ts';
import type { TlsSettings } from './settings.ts';

const RELOAD_MS = 2_000;
const MAX_PEM_BYTES = 1024 * 1024;

/** Throws LISTEN_FAILED. If the files become invalid later, the previous certificate stays in use. */
export async function createTlsServer(
  tls: TlsSettings,
  options: ServerOptions,
  { log, hide, readFile }: SecretPorts,
): Promise<Server> {
  let loaded = { cert: '', key: '' };
  const read = (path: string): Promise<string> =>
    readFile(path, MAX_PEM_BYTES, (reason) => new Error(`${path} ${reason}`));
  const loadIfChanged = async (): Promise<boolean> => {
    const pair = { cert: await read(tls.certFile), key: await read(tls.keyFile) };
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
    await loadIfChanged();
  } catch (error) {
    throw new Fault('LISTEN_FAILED', describe(error), { cause: error });
  }
  const server = createServer({ ...options, ...loaded });
  let problem = '';
  const reload = async (): Promise<void> => {
    try {
      if (await loadIfChanged()) server.setSecureContext(loaded);
      problem = '';
    } catch (error) {
      if (describe(error) !== problem)
        log({ level: 'warning', message: `${describe(error)}; the previous certificate stays in use` });
      problem = describe(error);
    }
    if (server.listening) timer.refresh();
  };
  const timer = setTimeout(reload, RELOAD_MS).unref();
  server.on('listening', () => timer.refresh()).on('close', () => clearTimeout(timer));
  return server;
}
