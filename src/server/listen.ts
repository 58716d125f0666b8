// Binds the server to its TCP address or Unix socket.
import { once } from 'node:events';
import { chmodSync, lstatSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, type Server } from 'node:net';
import { Fault } from '../core/fault.ts';
import { formatListenAddress, type ListenAddress } from '../core/spec/listen-address.ts';

/** Linux would truncate a longer path. */
const MAX_SOCKET_PATH_BYTES = 107;

const PROBLEMS: Readonly<Record<string, string>> = {
  EADDRINUSE: 'the address is already in use',
  EADDRNOTAVAIL: 'this host has no such address',
  EACCES: 'permission denied, or the folder does not exist',
  ENOTFOUND: 'the host name is unknown',
};

/** Returns the address that was bound, which differs for port 0 and for a host name. Throws LISTEN_FAILED. */
export async function listen(server: Server, address: ListenAddress): Promise<ListenAddress> {
  try {
    if ('path' in address) {
      if (Buffer.byteLength(address.path) > MAX_SOCKET_PATH_BYTES)
        throw new Error(`the path is longer than ${MAX_SOCKET_PATH_BYTES} bytes`);
      await removeStaleSocket(address.path);
      await once(server.listen(address.path), 'listening');
      // A reverse proxy gets access through the controller's group.
      chmodSync(address.path, 0o660);
      return address;
    }
    await once(server.listen({ port: address.port, ...(address.host && { host: address.host }) }), 'listening');
    const bound = server.address() as AddressInfo;
    return { host: bound.address, port: bound.port };
  } catch (error) {
    server.close();
    const { code = '', message } = error as NodeJS.ErrnoException;
    const problem = code === 'EACCES' && 'port' in address ? 'permission denied' : (PROBLEMS[code] ?? message);
    throw new Fault('LISTEN_FAILED', `cannot listen on ${formatListenAddress(address)}: ${problem}`, { cause: error });
  }
}

/** A killed controller leaves its socket behind. Other files, and sockets that are in use, are kept. */
async function removeStaleSocket(path: string): Promise<void> {
  if (!lstatSync(path, { throwIfNoEntry: false })?.isSocket()) return;
  const probe = connect(path);
  try {
    await once(probe, 'connect');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ECONNREFUSED') rmSync(path);
  } finally {
    probe.destroy();
  }
}
