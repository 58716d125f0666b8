// Runs the contract of the runtimes on real engines: Compose on a Swarm's manager, and Swarm on it and a worker.
import { afterAll, beforeAll, describe, expect } from 'vitest';
import { runRuntimeContract } from '../contract/runtime-contract.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';

let swarm: TestSwarm<'node1' | 'node2'>;

beforeAll(async () => {
  swarm = await startSwarm(['node1', 'node2'], { images: ['windlass-test/busybox:1'] });
});
afterAll(() => swarm?.stop());

/** Runs a Docker command on every host, and returns the lines. */
async function askHosts(...args: readonly string[]): Promise<string[]> {
  const outputs = await Promise.all(Object.values(swarm.hosts).map((host) => host.docker(...args)));
  return outputs.flatMap((output) => output.split('\n')).filter(Boolean);
}

describe.each(['compose', 'swarm'] as const)('the real %s runtime', (runtime) => {
  const stack = `wlt-contract-${runtime}`;
  const isSwarm = runtime === 'swarm';
  const inStack = [
    '--filter',
    `label=${isSwarm ? 'com.docker.stack.namespace' : 'com.docker.compose.project'}=${stack}`,
  ];
  let fleet: RemoteFleet;

  beforeAll(() => {
    fleet = new RemoteFleet({ node1: swarm.manager.getSettings('tls') });
  });
  afterAll(async () => {
    await fleet.dispose();
    expect(await askHosts('volume', 'ls', '--quiet')).toContain(`${stack}_data`);
  });

  const listRunning = (service: string) =>
    askHosts('ps', '--format', '{{.Names}}', '--filter', `name=${stack}${isSwarm ? '_' : '-'}${service}`);

  runRuntimeContract({
    runtime,
    stack,
    node: 'node1',
    getHarness: () => ({
      push: (files) => fleet.push(files),
      windlass: (...args) => fleet.runInProcess(...args),
      listRunning,
      async listStarts(service) {
        const names = await listRunning(service);
        if (isSwarm) return names;
        return (await swarm.manager.docker('inspect', '--format', '{{.Id}} {{.State.StartedAt}}', ...names)).split(
          '\n',
        );
      },
      async removeService(service) {
        if (isSwarm) await swarm.manager.docker('service', 'rm', `${stack}_${service}`);
        else await swarm.manager.docker('rm', '--force', ...(await listRunning(service)));
        await fleet.waitFor(
          () => listRunning(service),
          (names) => names.length === 0,
        );
      },
      async listResources() {
        const kinds = [
          ['service', 'ls'],
          ['network', 'ls'],
          ['ps', '--all'],
        ].slice(isSwarm ? 0 : 1);
        const outputs = await Promise.all(kinds.map((kind) => swarm.manager.docker(...kind, '--quiet', ...inStack)));
        return outputs.filter(Boolean);
      },
    }),
  });
});
