// A server that identifies itself like a Docker engine and records the requests that reach it.
import { once } from 'node:events';
import { chmodSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { onTestFinished } from 'vitest';
import { openApiClient } from '../../../src/adapters/docker/api/client.ts';
import { type ConnectionLimits, EngineConnection } from '../../../src/adapters/docker/api/connection.ts';
import type { Environment } from '../../../src/adapters/docker/api/endpoint.ts';
import { type RouteSettings, resolveRoute } from '../../../src/adapters/docker/api/route.ts';
import { run } from '../../../src/adapters/process/run.ts';
import type { EngineIdentity } from '../../../src/ports/node-connection.ts';

/** Listens on `socket`, or else on a loopback port. It never answers `/wait`, and answers nothing while it is silent. */
export async function startFakeEngine(socket?: string) {
  const engine = { id: 'first', isSilent: false, isPodman: false, paths: [] as string[] };
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    const path = (request.url ?? '').replace(/^\/v[\d.]+/, '');
    engine.paths.push(path);
    if (engine.isSilent || path === '/wait') return;
    if (engine.isPodman) response.setHeader('libpod-api-version', '5.6.0');
    response.end(JSON.stringify({ ID: engine.id, Name: 'attic-1', ApiVersion: '1.45', ServerVersion: '26.1.0' }));
  });
  await once(socket ? server.listen(socket) : server.listen(0, '127.0.0.1'), 'listening');
  if (socket) chmodSync(socket, 0o666);
  onTestFinished(() => void server.close().closeAllConnections());
  return Object.assign(engine, {
    host: socket ? `unix://${socket}` : `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`,
    dropConnections: () => server.closeAllConnections(),
  });
}

export function connectNode(
  settings: RouteSettings,
  options: {
    readonly limits?: Partial<ConnectionLimits>;
    readonly environment?: Environment;
    readonly verify?: (identity: EngineIdentity) => Promise<void>;
  } = {},
) {
  const route = resolveRoute('attic', settings, options.environment ?? {}, run);
  const connection = new EngineConnection(route, options.verify ?? (async () => {}), options.limits);
  const client = openApiClient(connection.host, { deadlineMs: 60_000, maxBytes: 4096, maxSockets: 4 });
  onTestFinished(() => {
    client.close();
    connection.close();
  });
  return { connection, call: (path = '/call') => client.send({ method: 'POST', path }) };
}
