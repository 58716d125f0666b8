// Limits the share of the controller's thread that requests get. A reconcile needs hundreds of turns of the event loop,
// so it would crawl if each turn first answered every waiting request.
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { TimeShare } from './limits.ts';

/** Limits the waiting requests of one connection. Only a client that does not wait for answers has more than one. */
const MAX_WAITING_PER_CONNECTION = 8;

/** Node.js accepts, parses and sends outside of the measured time. This is about what that costs for one request. */
const OVERHEAD_MS = 0.25;

export class Pacer {
  readonly #limit: TimeShare;
  readonly #waiting: { readonly socket: Socket; readonly start: () => void }[] = [];
  readonly #waitingCounts = new WeakMap<Socket, number>();
  #creditMs: number;
  #creditedAtMs = performance.now();
  #isRunning = false;

  constructor(limit: TimeShare) {
    this.#limit = limit;
    this.#creditMs = limit.burstMs;
  }

  /**
   * Resolves in a turn of the event loop that no other caller shares, and charges the time until the caller next waits for
   * I/O. Resolves to false if the client has left. The request joins the queue once `preparation` has ended.
   */
  async waitForTurn({ socket }: IncomingMessage, preparation?: Promise<unknown>): Promise<boolean> {
    const count = (this.#waitingCounts.get(socket) ?? 0) + 1;
    if (count > MAX_WAITING_PER_CONNECTION) socket.destroy();
    if (socket.destroyed) return false;
    this.#waitingCounts.set(socket, count);
    if (preparation) await preparation;
    await new Promise<void>((start) => {
      this.#waiting.push({ socket, start });
      if (!this.#isRunning) this.#scheduleTurn();
    });
    this.#waitingCounts.set(socket, (this.#waitingCounts.get(socket) ?? 1) - 1);
    return !socket.destroyed;
  }

  #scheduleTurn(): void {
    this.#isRunning = this.#waiting.length > 0;
    if (!this.#isRunning) return;
    const { share, burstMs } = this.#limit;
    const nowMs = performance.now();
    this.#creditMs = Math.min(burstMs, this.#creditMs + (nowMs - this.#creditedAtMs) * share);
    this.#creditedAtMs = nowMs;
    if (this.#creditMs < 0) {
      // Cap the wait at one second, so that one slow request or a pause of the process does not close the server for
      // long.
      this.#creditMs = Math.max(this.#creditMs, -1_000 * share);
      setTimeout(() => this.#scheduleTurn(), -this.#creditMs / share).unref();
      return;
    }
    let startedAtMs = 0;
    setImmediate(() => {
      startedAtMs = performance.now();
      // Clients that have left cost nothing, and take no turn. The queue would otherwise grow with each of them.
      const next = this.#waiting.findIndex(({ socket }) => !socket.destroyed);
      for (const { start } of this.#waiting.splice(0, next < 0 ? this.#waiting.length : next + 1)) start();
    });
    // Charge the request's time in a second immediate. Node.js runs all pending promise callbacks between the two.
    setImmediate(() => {
      this.#creditMs -= performance.now() - startedAtMs + OVERHEAD_MS;
      this.#scheduleTurn();
    });
  }
}
