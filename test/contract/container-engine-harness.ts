// Sets up the simulated and the real engine for the ContainerEngine contract, with ways to change them manually.
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { type ApiClient, openApiClient } from '../../src/adapters/docker/api/client.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openDockerEngine } from '../../src/adapters/docker/docker-engine.ts';
import { run } from '../../src/adapters/process/run.ts';
import type { ContainerEngine } from '../../src/ports/container-engine.ts';
import { openSimContainerEngine } from '../sim/docker/container-engine.ts';
import { SimWorld } from '../sim/docker/world.ts';

export const testLabel = { 'dev.windlass.test': '1' };

/** Manual changes that bypass Windlass. Containers are identified by ID. */
export interface Operator {
  kill(id: string): Promise<void>;
  stop(id: string): Promise<void>;
  pause(id: string): Promise<void>;
  rename(id: string, name: string): Promise<void>;
  remove(id: string): Promise<void>;
  disconnect(id: string, network: string): Promise<void>;
  connect(id: string, network: string): Promise<void>;
  /** Sets a memory limit of 128 MiB and the restart policy. */
  update(id: string, restart: string): Promise<void>;
  createNetwork(name: string): Promise<void>;
  /** Starts a container with these labels and returns its ID. */
  createContainer(name: string, labels: Readonly<Record<string, string>>): Promise<string>;
  volumeOwner(volume: string, id: string, path: string): Promise<string>;
}

export interface World {
  readonly name: string;
  readonly runtime: ContainerEngine;
  readonly operator: Operator;
  /** Returns an adapter whose engine is unreachable. */
  openUnreachable(): ContainerEngine;
  /** A fresh project name and its folder. */
  project(): { readonly project: string; readonly directory: string };
  close(): Promise<void>;
}

function projects() {
  const root = mkdtempSync(join(tmpdir(), 'wlt-contract-'));
  const names: string[] = [];
  return {
    names,
    make() {
      const project = `wlt-${randomBytes(4).toString('hex')}`;
      const directory = join(root, project);
      mkdirSync(directory);
      names.push(project);
      return { project, directory };
    },
    remove: () => rmSync(root, { recursive: true, force: true }),
  };
}

export function simWorld(): World {
  const clock = new RealClock();
  const world = new SimWorld({ clock, seed: 'contract' });
  const runtime = openSimContainerEngine(world);
  const { make, remove } = projects();
  const none = {
    memoryBytes: 0,
    memoryReservationBytes: 0,
    nanoCpus: 0,
    cpuShares: 0,
    cpuset: '',
    pidsLimit: 0,
    restart: 'no',
  };
  return {
    name: 'simulated world',
    runtime,
    operator: {
      kill: async (id) => world.kill(id),
      stop: async (id) => world.stop(id),
      pause: async (id) => world.pause(id),
      rename: async (id, name) => world.rename(id, name),
      remove: async (id) => world.remove(id),
      disconnect: async (id, network) => world.disconnect(id, network),
      connect: async (id, network) => world.connect(id, network),
      update: async (id, restart) => world.update(id, { ...none, memoryBytes: 128 * 2 ** 20, restart }),
      createNetwork: async (name) => void world.engine.addNetwork({ name, internal: false, labels: testLabel }),
      createContainer: async (name, labels) =>
        world.addExternalContainer(name, { labels: { ...labels, ...testLabel } }),
      volumeOwner: async (volume) => {
        const owner = world.engine.volumes.get(volume)?.owner;
        return `${owner?.uid} ${owner?.gid} ${Number.parseInt(owner?.mode ?? '0', 8).toString(8)}`;
      },
    },
    openUnreachable() {
      const other = new SimWorld({ clock, seed: 'lost' });
      other.setReachable(false);
      return openSimContainerEngine(other);
    },
    project: make,
    async close() {
      await runtime.close();
      remove();
    },
  };
}

export function realWorld(): World {
  const clock = new RealClock();
  const runtime = openDockerEngine({ run, clock, host: resolveEngineHost(process.env) });
  const client: ApiClient = openApiClient(resolveEngineHost(process.env), {
    deadlineMs: 30_000,
    maxBytes: 16 * 2 ** 20,
    maxSockets: 4,
  });
  const { names, make, remove } = projects();
  const opened: ContainerEngine[] = [];
  const post = async (path: string, query: Record<string, string> = {}, body?: unknown) => {
    await client.send({ method: 'POST', path, query, body });
  };
  return {
    name: 'real engine',
    runtime,
    operator: {
      kill: (id) => post(`/containers/${id}/kill`),
      stop: (id) => post(`/containers/${id}/stop`),
      pause: (id) => post(`/containers/${id}/pause`),
      rename: (id, name) => post(`/containers/${id}/rename`, { name }),
      remove: async (id) =>
        void (await client.send({ method: 'DELETE', path: `/containers/${id}`, query: { force: 1 } })),
      disconnect: (id, network) => post(`/networks/${network}/disconnect`, {}, { Container: id }),
      connect: (id, network) => post(`/networks/${network}/connect`, {}, { Container: id }),
      update: (id, restart) =>
        post(
          `/containers/${id}/update`,
          {},
          { Memory: 128 * 2 ** 20, MemorySwap: 256 * 2 ** 20, RestartPolicy: { Name: restart } },
        ),
      createNetwork: (name) => post('/networks/create', {}, { Name: name, Labels: testLabel }),
      async createContainer(name, labels) {
        const { Id } = await client.json<{ Id: string }>({
          method: 'POST',
          path: '/containers/create',
          query: { name },
          body: {
            Image: 'windlass-test/busybox:1',
            Cmd: ['sleep', '1000'],
            StopTimeout: 0,
            Labels: { ...labels, ...testLabel },
            HostConfig: { Init: true, NetworkMode: 'none' },
          },
        });
        await post(`/containers/${Id}/start`);
        return Id;
      },
      async volumeOwner(_volume, id, path) {
        let output = '';
        await runtime.exec(id, {
          command: ['stat', '-c', '%u %g %a', path],
          signal: AbortSignal.timeout(90_000),
          onLine: (line) => {
            output += line.text;
          },
        });
        return output;
      },
    },
    openUnreachable() {
      const other = openDockerEngine({
        run,
        clock,
        host: { url: 'unix:///nonexistent/windlass-test.sock', certificates: null },
      });
      opened.push(other);
      return other;
    },
    project: make,
    async close() {
      await removeResources(client, names);
      await Promise.all([runtime, ...opened].map((each) => each.close()));
      client.close();
      remove();
    },
  };
}

/** Removes only the resources of these projects. */
async function removeResources(client: ApiClient, names: readonly string[]): Promise<void> {
  type Listed = { Id: string; Name: string; Names?: string[]; Labels?: Record<string, string> | null };
  const belongsToTest = (item: Listed) =>
    names.includes(item.Labels?.['com.docker.compose.project'] ?? '') ||
    (item.Labels?.['dev.windlass.test'] === '1' &&
      names.some((name) => [item.Name, ...(item.Names ?? [])].some((own) => own?.includes(name))));
  const filters = JSON.stringify({ label: ['dev.windlass.test=1'] });
  const list = (path: string) => client.json<Listed[]>({ method: 'GET', path, query: { all: 1, filters } });
  await Promise.all(
    (await list('/containers/json'))
      .filter(belongsToTest)
      .map(({ Id }) =>
        client.send({ method: 'DELETE', path: `/containers/${Id}`, query: { force: 1, v: 1 }, accept: [404, 409] }),
      ),
  );
  for (const { Id } of (await list('/networks')).filter(belongsToTest))
    await client.send({ method: 'DELETE', path: `/networks/${Id}`, accept: [404] });
  const { Volumes } = await client.json<{ Volumes: Listed[] | null }>({
    method: 'GET',
    path: '/volumes',
    query: { filters },
  });
  for (const { Name } of (Volumes ?? []).filter(belongsToTest))
    await client.send({ method: 'DELETE', path: `/volumes/${Name}`, accept: [404] });
  for (const { Id } of (await list('/images/json')).filter((image) =>
    names.includes(image.Labels?.['dev.windlass.project'] ?? ''),
  )) {
    await client.send({ method: 'DELETE', path: `/images/${Id}`, query: { force: 1 }, accept: [404] });
  }
}
