// The ingress mesh between two nodes. They are guests whose kernel has IPVS, joined by a socket on loopback.
import { expect, it, onTestFinished } from 'vitest';
import { findFreePorts, startGuest } from '../hosts/guest.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';

const PORT = 8084;
const [MANAGER, WORKER] = ['192.168.77.1', '192.168.77.2'];

it('answers a request that enters at the node without the task', { timeout: 1_800_000 }, async () => {
  const [linkPort] = await findFreePorts(1);
  const boot = (name, address, side) =>
    startGuest({ name, ports: [PORT], link: { address, socket: `${side}=127.0.0.1:${linkPort}` } });
  await using manager = await boot('manager', MANAGER, 'listen');
  await using worker = await boot('worker', WORKER, 'connect');
  // An emulated node is too slow for the default heartbeat.
  await manager.docker('swarm', 'init', '--advertise-addr', MANAGER, '--dispatcher-heartbeat', '60s');
  const token = await manager.docker('swarm', 'join-token', '--quiet', 'worker');
  await worker.docker('swarm', 'join', '--advertise-addr', WORKER, '--token', token, `${MANAGER}:2377`);

  const fleet = new RemoteFleet({ cluster: { host: manager.host } });
  onTestFinished(() => fleet.dispose());
  fleet.push({
    'wlt-mesh/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\n',
    'wlt-mesh/compose.yaml': `services:
  web:
    image: windlass-test/web:1
    ports: ["${PORT}:8080"]
    deploy: { placement: { constraints: [node.role == worker] } }
`,
  });
  await fleet.waitFor(
    () => fleet.windlass('plan'),
    ({ code }) => code === 0,
  );
  const { code, err } = await fleet.windlass('apply', '--yes');
  expect(code, err).toBe(0);
  expect(await manager.docker('ps', '--quiet')).toBe('');
  // The nodes tell each other of a new task by gossip, which can take a moment.
  await expect.poll(() => manager.readPage(PORT), { timeout: 600_000 }).toMatch('web 1 ');
});
