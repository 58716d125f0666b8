// A controller on a real Swarm of three managers: a private registry, the loss of a manager, and the loss of the quorum.
// The tests build on each other.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import type { Host } from '../hosts/host.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';
import { findServerProgram, REGISTRY_PASSWORD, type RunningServer, start, writeRegistryConfig } from '../servers.ts';

const APP = 'wlt-managers-app';
const LOCAL = 'wlt-managers-local';
const BUSYBOX = 'windlass-test/busybox:1';
const REGISTRY_PORT = 5000;
const REGISTRY = `127.0.0.1:${REGISTRY_PORT}`;
const PRIVATE_IMAGE = `${REGISTRY}/team/app:1`;
const AUTH = Buffer.from(`ci:${REGISTRY_PASSWORD}`).toString('base64');
const STACK_HEADER = 'apiVersion: windlass/v1\nkind: Stack\nnode: node1\n';

const formatApp = (version: number): string => `services:
  web:
    image: ${PRIVATE_IMAGE}
    command: sleep 1d
    stop_grace_period: 0s
    environment: { VERSION: "${version}" }
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      placement: { constraints: [node.hostname == node2] }
`;

let swarm: TestSwarm<'node1' | 'node2' | 'node3'>;
let fleet: RemoteFleet;
let registry: RunningServer;

/** Leaves the image only in a registry on the host's loopback, which no other engine can reach. */
async function publishPrivateImage(host: Host): Promise<void> {
  const program = findServerProgram('docker-registry');
  registry = await start({
    path: 'nsenter',
    args: (_port, folder) => [`--net=${host.networkNamespace}`, program.path, 'serve', join(folder, 'config')],
    prepare: (folder) => writeRegistryConfig(folder, REGISTRY_PORT, ['ci']),
    probe: () => host.exec('curl', '--silent', REGISTRY),
  });
  writeFileSync(join(registry.folder, 'config.json'), JSON.stringify({ auths: { [REGISTRY]: { auth: AUTH } } }));
  vi.stubEnv('DOCKER_CONFIG', registry.folder);
  await host.docker('tag', BUSYBOX, PRIVATE_IMAGE);
  await host.docker('--config', registry.folder, 'push', PRIVATE_IMAGE);
  await host.docker('rmi', PRIVATE_IMAGE);
}

async function readVersion(): Promise<string> {
  const { hosts } = swarm;
  const container = await hosts.node2.docker('ps', '--quiet', '--filter', `name=${APP}_web`);
  return hosts.node2.docker('exec', container, 'sh', '-c', 'echo $VERSION');
}

const waitForUnknown = (stack: string, revision: string) =>
  fleet.waitFor(
    async () => (await fleet.readConditions('Ready'))[`${stack}@node1`],
    (ready) => ready?.status === 'Unknown' && ready.revision === revision,
  );

beforeAll(async () => {
  swarm = await startSwarm(['node1', 'node2', 'node3'], { managers: 3, images: [BUSYBOX] });
  const { node1, node2, node3 } = swarm.hosts;
  await publishPrivateImage(node2);
  const first = { ...node1.getSettings('tls'), managers: [node3.directAddress, 'node2'] };
  fleet = new RemoteFleet({ node1: first, node2: node2.getSettings('ssh') });
});

afterAll(async () => {
  await fleet?.dispose();
  await registry?.stop();
  await swarm?.stop();
});

it('lets another node pull a private image with the credentials of the controller', async () => {
  const head = fleet.push({
    [`stacks/${APP}/stack.yaml`]: `${STACK_HEADER}runtime: swarm\n`,
    [`stacks/${APP}/compose.yaml`]: formatApp(1),
    [`stacks/${LOCAL}/stack.yaml`]: STACK_HEADER,
    [`stacks/${LOCAL}/compose.yaml`]: `services: { idle: { image: "${BUSYBOX}", command: sleep 1d, network_mode: none } }\n`,
  });
  fleet.startController();
  await fleet.waitForReady(head, `${APP}@node1`, `${LOCAL}@node1`);
  expect(await readVersion()).toBe('1');
  for (const secret of [REGISTRY_PASSWORD, AUTH]) expect(fleet.log).not.toContain(secret);
});

it('deploys through another manager, and moves no Compose stack there', async () => {
  const { node1, node2, node3 } = swarm.hosts;
  await node1.kill();
  const head = fleet.push({ [`stacks/${APP}/compose.yaml`]: formatApp(2) });
  await fleet.waitForReady(head, `${APP}@node1`);
  expect(await readVersion()).toBe('2');
  await waitForUnknown(LOCAL, head);
  for (const host of [node2, node3])
    expect(await host.docker('ps', '--all', '--quiet', '--filter', `name=${LOCAL}`)).toBe('');
});

it('reports Unknown and changes nothing without a quorum', async () => {
  await swarm.hosts.node3.kill();
  // The former leader answers for some seconds before it notices.
  await fleet.waitFor(
    () => fleet.readConditions('Ready'),
    (ready) => ready[`${APP}@node1`]?.status === 'Unknown',
  );
  const head = fleet.push({ [`stacks/${APP}/compose.yaml`]: formatApp(3) });
  expect(await waitForUnknown(APP, head)).toMatchObject({ reason: 'EngineUnreachable' });
  expect(await readVersion()).toBe('2');
});
