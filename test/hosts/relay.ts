// A program that runs in the network namespace of the hosts' switch. Its parent hands it sockets that listen on the
// machine's loopback, and it connects their clients to the hosts. The machine therefore needs no route to them.
import { createServer } from 'node:http';
import { connect, type Server, type Socket } from 'node:net';

export interface RelayTarget {
  readonly address: string;
  readonly port: number;
}

const clientsByAddress = new Map<string, Set<Socket>>();
const cutAddresses = new Set<string>();

function relay(client: Socket, target: RelayTarget): void {
  client.on('error', () => client.destroy());
  if (cutAddresses.has(target.address)) {
    client.resetAndDestroy();
    return;
  }
  const clients = clientsByAddress.get(target.address) ?? new Set();
  clientsByAddress.set(target.address, clients.add(client));
  // Docker ends a container's input by closing one direction, and still reads the output.
  client.allowHalfOpen = true;
  const upstream = connect({ host: target.address, port: target.port, allowHalfOpen: true, noDelay: true });
  upstream.on('error', () => client.destroy());
  client.on('close', () => {
    clients.delete(client);
    if (client.readableEnded && !client.errored) upstream.end();
    else upstream.destroy();
  });
  client.setNoDelay(true).pipe(upstream).pipe(client);
}

process.on('message', (target: RelayTarget, listener) => {
  (listener as Server).on('connection', (client) => relay(client, target));
  process.send?.('listening');
});

createServer((request, response) => {
  const [, action, address = ''] = (request.url ?? '').split('/');
  if (action === 'cut') {
    cutAddresses.add(address);
    for (const client of clientsByAddress.get(address) ?? []) client.destroy();
  } else cutAddresses.delete(address);
  response.end();
}).listen(process.argv[2], () => process.send?.('started'));
