import { createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { describe, expect, it } from 'vitest';
import type { ApiContainer, ApiNetwork } from '../../../src/adapters/docker/api/objects.ts';
import { findPortsWithoutListener, parseListeningPorts } from '../../../src/adapters/docker/port-listeners.ts';

const localAddress = Object.values(networkInterfaces()).flat()[0]!.address;
const localNetworks: readonly ApiNetwork[] = [
  { Id: 'n', Name: 'bridge', IPAM: { Config: [{ Gateway: localAddress }] } },
];
const remoteNetworks: readonly ApiNetwork[] = [
  { Id: 'n', Name: 'bridge', IPAM: { Config: [{ Gateway: '203.0.113.1' }] } },
];
const here = async () => true;
const publishing = (Id: string, ...ports: readonly number[]): ApiContainer => ({
  Id,
  Names: [`/${Id}`],
  Image: 'i',
  ImageID: 'i',
  Created: 0,
  Labels: {},
  State: 'running',
  Status: 'Up',
  Ports: ports.map((PublicPort) => ({ PublicPort, PrivatePort: 80, Type: 'tcp' })),
});

/** Provides one port with a listener and one without. */
async function withPorts(work: (openPort: number, closedPort: number) => Promise<void>): Promise<void> {
  const listen = async () => {
    const server = createServer();
    await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
    return { server, port: (server.address() as { port: number }).port };
  };
  const [first, second] = [await listen(), await listen()];
  await new Promise((done) => second.server.close(done));
  try {
    await work(first.port, second.port);
  } finally {
    await new Promise((done) => first.server.close(done));
  }
}

describe('published ports without a listener', () => {
  it('are reported if the container still runs at the second check', () =>
    withPorts(async (openPort, closedPort) => {
      const all = [publishing('a', openPort), publishing('b', openPort, closedPort)];
      expect(await findPortsWithoutListener(all, localNetworks, async () => all, here)).toEqual(
        new Map([['b', [closedPort]]]),
      );
    }));

  it('are not reported if the container has stopped since it was listed', () =>
    withPorts(async (openPort, closedPort) => {
      const all = [publishing('a', openPort), publishing('b', closedPort)];
      expect(await findPortsWithoutListener(all, localNetworks, async () => [publishing('a', openPort)], here)).toEqual(
        new Map(),
      );
    }));

  it('are not reported if no port has a listener, as without the userland proxy', () =>
    withPorts(async (_openPort, closedPort) => {
      const all = [publishing('a', closedPort), publishing('b', closedPort)];
      expect(await findPortsWithoutListener(all, localNetworks, async () => all, here)).toEqual(new Map());
    }));

  it('are not reported if the engine is in another network namespace', () =>
    withPorts(async (openPort, closedPort) => {
      const all = [publishing('a', openPort), publishing('b', closedPort)];
      expect(await findPortsWithoutListener(all, remoteNetworks, async () => all, here)).toEqual(new Map());
    }));

  it('are not reported for another host that has the same bridge address', () =>
    withPorts(async (openPort, closedPort) => {
      const all = [publishing('a', openPort), publishing('b', closedPort)];
      expect(
        await findPortsWithoutListener(
          all,
          localNetworks,
          async () => all,
          async () => false,
        ),
      ).toEqual(new Map());
    }));

  it('need no second list call when every port has a listener', () =>
    withPorts(async (openPort) => {
      const all = [publishing('a', openPort)];
      const again = () => Promise.reject(new Error('asked again'));
      expect(await findPortsWithoutListener(all, localNetworks, again, here)).toEqual(new Map());
    }));
});

it('parses only the listening sockets of /proc/net/tcp', () => {
  const table = `  sl  local_address rem_address   st tx_queue
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000
   1: 0100007F:1F91 0100007F:9C40 01 00000000:00000000
   2: 00000000000000000000000000000000:01BB 00000000000000000000000000000000:0000 0A 00000000:00000000
`;
  expect(parseListeningPorts(table)).toEqual([8080, 443]);
});
