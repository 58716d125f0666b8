// Joins a set of test hosts into a real Swarm, for test/integration, the benchmarks and scripts/swarm.ts. Needs root.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Host } from './host.ts';
import { type HostSet, type HostSetOptions, startHosts } from './host-set.ts';
import { waitUntil } from './processes.ts';

const SWARM_PORT = 2377;
/** Swarm's default, 10.0.0.0/8, overlaps the pool of the hosts' bridge networks. */
const OVERLAY_POOL = '10.222.0.0/16';
/** A node is Down after three missed heartbeats. The default period is 5 s. */
const HEARTBEAT = '2s';
const POLL_MS = 250;

export interface SwarmOptions extends HostSetOptions {
  /** How many of the first hosts are managers. The default is 1. */
  readonly managers?: number;
}

export interface SwarmTask {
  readonly id: string;
  /** The name of the host, or empty while the task is not assigned. */
  readonly node: string;
}

export interface TestSwarm<Name extends string = string> extends HostSet<Name> {
  /** The first host. The methods below ask it, so it must be running. */
  readonly manager: Host;
  /** Writes the files to a folder of the set, and runs `docker stack deploy` on the one named `composeFile`. */
  deployStack(name: string, files: Readonly<Record<string, string>>, composeFile: string): Promise<void>;
  /** Lists the tasks of a service that are running and are meant to. */
  listRunningTasks(service: string): Promise<SwarmTask[]>;
  waitForTasks(service: string, count: number): Promise<SwarmTask[]>;
  /** Runs a command in a running task of the service, on the host that has it. */
  execInService(service: string, ...command: readonly string[]): Promise<string>;
  waitForNode(name: Name, state: 'ready' | 'down'): Promise<void>;
}

/** Starts one host per name; a name is also the node's hostname. The kernel may lack IPVS, so use `dnsrr`. */
export async function startSwarm<const Name extends string>(
  names: readonly Name[],
  { managers = 1, ...options }: SwarmOptions = {},
): Promise<TestSwarm<Name>> {
  if (managers < 1 || managers > names.length) throw new Error(`managers must be from 1 to ${names.length}`);
  const set = await startHosts(names, options);
  try {
    const swarm = openSwarm(set);
    const { manager } = swarm;
    const settings = ['--dispatcher-heartbeat', HEARTBEAT, '--default-addr-pool', OVERLAY_POOL];
    await manager.docker('swarm', 'init', ...getAddressOptions(manager), ...settings);
    for (const [index, name] of names.entries()) {
      if (index === 0) continue;
      const host = set.hosts[name];
      const token = await manager.docker('swarm', 'join-token', '--quiet', index < managers ? 'manager' : 'worker');
      const address = `${manager.link.address}:${SWARM_PORT}`;
      await host.docker('swarm', 'join', '--token', token, ...getAddressOptions(host), address);
    }
    for (const name of names) await swarm.waitForNode(name, 'ready');
    return swarm;
  } catch (error) {
    await set.stop();
    throw error;
  }
}

function getAddressOptions({ link }: Host): string[] {
  return ['--advertise-addr', link.address, '--listen-addr', `${link.address}:${SWARM_PORT}`];
}

function openSwarm<Name extends string>(set: HostSet<Name>): TestSwarm<Name> {
  const manager = Object.values<Host>(set.hosts)[0]!;

  async function listRunningTasks(service: string): Promise<SwarmTask[]> {
    const options = ['--no-trunc', '--filter', 'desired-state=running', '--format', 'json'];
    const lines = (await manager.docker('service', 'ps', ...options, service)).split('\n').filter(Boolean);
    return lines
      .map((line): { ID: string; Node: string; CurrentState: string } => JSON.parse(line))
      .filter((task) => task.CurrentState.startsWith('Running'))
      .map((task) => ({ id: task.ID, node: task.Node }))
      .sort((left, right) => left.id.localeCompare(right.id));
  }

  return {
    ...set,
    manager,
    listRunningTasks,
    async deployStack(name, files, composeFile) {
      const folder = join(set.folder, 'stacks', name);
      for (const [path, text] of Object.entries(files)) {
        mkdirSync(dirname(join(folder, path)), { recursive: true });
        writeFileSync(join(folder, path), text);
      }
      const options = ['--detach', '--resolve-image', 'never', '--compose-file', join(folder, composeFile)];
      await manager.docker('stack', 'deploy', ...options, name);
    },
    async waitForTasks(service, count) {
      let tasks: SwarmTask[] = [];
      await waitUntil(
        `${count} running tasks of ${service}`,
        async () => {
          tasks = await listRunningTasks(service);
          return tasks.length === count;
        },
        POLL_MS,
      );
      return tasks;
    },
    async execInService(service, ...command) {
      const [task] = await listRunningTasks(service);
      if (task === undefined) throw new Error(`${service} has no running task`);
      const host = set.hosts[task.node as Name];
      const container = await host.docker('ps', '--quiet', '--filter', `label=com.docker.swarm.task.id=${task.id}`);
      return host.docker('exec', container, ...command);
    },
    waitForNode: (name, state) =>
      waitUntil(
        `${name} to be ${state}`,
        async () => {
          const nodes = await manager.docker('node', 'ls', '--format', '{{.Hostname}} {{lower .Status}}');
          return nodes.split('\n').includes(`${name} ${state}`);
        },
        POLL_MS,
      ),
  };
}
