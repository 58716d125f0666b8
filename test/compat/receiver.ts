// A webhook receiver on loopback that keeps the messages it accepts.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';

export async function startReceiver(isUp: () => boolean = () => true) {
  const messages: Record<string, unknown>[] = [];
  const server = createServer(async (request, response) => {
    const message = (await json(request).catch(() => null)) as Record<string, unknown> | null;
    const isAccepted = message !== null && isUp();
    if (isAccepted) messages.push(message);
    response.writeHead(isAccepted ? 204 : 503, { connection: 'close' }).end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`, messages, stop: () => server.close() };
}
