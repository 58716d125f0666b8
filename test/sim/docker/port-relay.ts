// Simulates the relay into a container. Nothing listens, unless a test sets `serve` of the world.
import { composeLabel } from '../../../src/adapters/docker/api/objects.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { PortRelay } from '../../../src/ports/port-relay.ts';
import type { SimWorld } from './world.ts';

const FREE_PORT = 49_152;

const refuse = (): Promise<never> => Promise.reject(new Fault('ENGINE_UNSUPPORTED', 'the simulator has no sockets'));

export const openSimPortRelay = (world: SimWorld): PortRelay => ({
  // No connection ever arrives at this address.
  listen: async (port) => ({ address: `127.0.0.1:${port || FREE_PORT}`, close() {} }),
  guardBrowser: (connection) => connection,
  async listPorts(containerId, includesLoopback, signal) {
    return (await openSimPortRelay(world).open(containerId, signal)).listPorts(includesLoopback);
  },
  async open(containerId) {
    const { engine } = world;
    const container = engine.containers.get(containerId);
    const startOrder = container?.startOrder;
    const isUsable = (): boolean => {
      engine.applyDueChanges();
      return engine.containers.get(containerId)?.state === 'running' && container?.startOrder === startOrder;
    };
    // The tasks of a simulated Swarm have no containers.
    const listeners = () => (container && isUsable() ? world.serve(container) : {});
    return {
      isUsable: async () => !container || isUsable(),
      listPorts: async (includesLoopback) =>
        container && world.isOnLoopback(container) && !includesLoopback ? [] : Object.keys(listeners()).map(Number),
      async request(page) {
        const project = container?.spec.labels[composeLabel.project] ?? '';
        world.requests.push({ project, port: page.port, url: page.url.href });
        return listeners()[page.port]?.(page) ?? 'other';
      },
      connect: refuse,
      close: async () => {},
    };
  },
});
