// A real registry behind a proxy that signs in for its clients, and answers 503 during an outage.
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { findServerProgram, REGISTRY_PASSWORD, startRegistry } from '../servers.ts';

export async function startFlakyRegistry(resources: AsyncDisposableStack) {
  const { port, stop } = await startRegistry(findServerProgram('docker-registry').path, ['ci']);
  resources.defer(stop);
  const registry = { address: '', isDown: false };
  const proxy = createServer((incoming, outgoing) => {
    if (registry.isDown) return void outgoing.writeHead(503).end();
    const { method, url: path, headers } = incoming;
    const forwarded = request(
      { host: '127.0.0.1', port, method, path, headers, auth: `ci:${REGISTRY_PASSWORD}` },
      (reply) => reply.pipe(outgoing.writeHead(reply.statusCode ?? 502, reply.headers)),
    );
    incoming.pipe(forwarded).on('error', () => outgoing.destroy());
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  resources.defer(() => proxy.close().closeAllConnections());
  registry.address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  return registry;
}
