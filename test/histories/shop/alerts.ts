// A webhook on loopback that keeps the controller's notifications.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';

export interface Alert {
  readonly status: string;
  readonly reason: string;
  readonly commit?: { readonly id: string; readonly author: string };
}

export class AlertReceiver {
  readonly received: Alert[] = [];
  readonly #server = createServer((request, response) => {
    json(request).then(
      (alert) => response.end(() => this.received.push(alert as Alert)),
      // A step may kill the controller while it sends.
      () => response.destroy(),
    );
  });

  /** Returns the receiver's URL. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }
}
