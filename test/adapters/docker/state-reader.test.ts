// An observation of single projects must still find a published port whose proxy has failed.
import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { ContainerCache } from '../../../src/adapters/docker/container-cache.ts';
import { createStateReader } from '../../../src/adapters/docker/state-reader.ts';

/** Reserved, and below the range from which the kernel picks ports. */
const UNUSED_PORT = 4;

const createContainer = (project: string, port: number) => ({
  Id: project,
  Names: [`/${project}`],
  Image: 'busybox',
  Created: 0,
  State: 'running',
  Status: 'Up 1 second',
  Labels: { 'com.docker.compose.project': project },
  Ports: [{ IP: '127.0.0.1', PrivatePort: 80, PublicPort: port, Type: 'tcp' }],
});

it('lists all containers only for a project that has a port without a listener', async () => {
  const proxy = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void proxy.close());
  await once(proxy, 'listening');
  const containers = [createContainer('working', proxy.address().port), createContainer('deaf', UNUSED_PORT)];
  const networks = [{ Id: 'bridge', Name: 'bridge', IPAM: { Config: [{ Gateway: '127.0.0.1' }] } }];
  const client = {
    host: { url: 'unix:///unused' },
    version: async () => ({ api: '1.45', engine: '26.1.5' }),
    async json({ path, query }) {
      if (path === '/containers/json') return containers.filter(({ Id }) => query?.filters?.includes(Id) ?? true);
      return { '/networks': networks, '/images/json': [] }[path] ?? {};
    },
  };
  const reader = createStateReader(client, new ContainerCache(() => 0), { nowMs: () => 0 }, 1, async () => true);
  const observe = (project: string) => reader.observe({ inspect: 'known', onlyProjects: [project] });
  expect(await observe('working')).toMatchObject({ onlyProjects: ['working'], containers: [{ deafPorts: [] }] });
  const observed = await observe('deaf');
  expect(observed.onlyProjects).toBeUndefined();
  expect(observed.containers.map(({ deafPorts }) => deafPorts)).toEqual([[], [UNUSED_PORT]]);
});
