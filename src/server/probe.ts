// Tries the steps at which a start of the HTTP server can fail, and serves nothing.
import { createServer } from 'node:net';
import { Fault } from '../core/fault.ts';
import type { ListenAddress } from '../core/spec/listen-address.ts';
import { listen } from './listen.ts';
import type { SecretPorts } from './secret-reader.ts';
import type { ServerSettings } from './settings.ts';
import { createTlsServer } from './tls.ts';

/**
 * Loads the certificate and binds the address, or throws LISTEN_FAILED. `held` is the running controller's address. It
 * is no error if that one is in use, because a restart frees it.
 */
export async function probeServer(
  { listen: address, tls }: Pick<ServerSettings, 'listen' | 'tls'>,
  held: ListenAddress | null,
  ports: Omit<SecretPorts, 'log'>,
): Promise<void> {
  if (tls) (await createTlsServer(tls, {}, { ...ports, log: () => {} })).close();
  const getPlace = (place: ListenAddress): string | number => ('path' in place ? place.path : place.port);
  const server = createServer((socket) => socket.destroy());
  try {
    await listen(server, address);
    await new Promise((resolve) => server.close(resolve));
  } catch (error) {
    const isInUse = error instanceof Fault && (error.cause as NodeJS.ErrnoException).code === 'EADDRINUSE';
    if (!isInUse || held === null || getPlace(held) !== getPlace(address)) throw error;
  }
}
