// Limits the number of open connections without letting clients that have no token occupy them all.
import type { Socket } from 'node:net';
import type { HttpBindings } from '@hono/node-server';

/**
 * Returns the key of a connection. A TLS socket wraps the accepted TCP socket, so only the client's address identifies
 * both. A Unix socket has no address, and is its own key.
 */
const getKey = (socket: Socket): Socket | string =>
  socket.remoteAddress === undefined ? socket : `${socket.remoteAddress} ${socket.remotePort} ${socket.localAddress}`;

interface Connection {
  readonly socket: Socket;
  /** Ends each authenticated request that is in progress. */
  readonly requests: Set<() => void>;
}

export class Connections {
  readonly #max: number;
  /** The oldest comes first. */
  readonly #open = new Map<Socket | string, Connection>();

  constructor(max: number) {
    this.#max = max;
  }

  /** At the limit, closes the oldest connection that serves no authenticated request. */
  add(socket: Socket): void {
    const key = getKey(socket);
    const connection: Connection = { socket, requests: new Set() };
    this.#open.set(key, connection);
    socket.once('close', () => {
      if (this.#open.get(key) === connection) this.#open.delete(key);
      // End the requests here, because the response to a pipelined request emits no `close` if it has not started.
      for (const end of connection.requests) end();
    });
    if (this.#open.size <= this.#max) return;
    for (const [oldKey, old] of this.#open) {
      if (old.requests.size > 0) continue;
      this.#open.delete(oldKey);
      old.socket.destroy();
      return;
    }
  }

  /** Keeps the request's connection open at the limit. Resolves when the response is sent or the client has left. */
  protect({ incoming, outgoing }: HttpBindings): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const requests = this.#open.get(getKey(incoming.socket))?.requests;
    const end = (): void => {
      requests?.delete(end);
      resolve();
    };
    requests?.add(end);
    outgoing.once('close', end);
    if (outgoing.closed || incoming.socket.destroyed) end();
    return promise;
  }

  destroyAll(): void {
    for (const { socket } of this.#open.values()) socket.destroy();
  }
}
