// The specs that Windlass sends are those that the real `docker stack deploy` sends for the same file.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { openDockerEngine } from '../../src/adapters/docker/docker-engine.ts';
import { openDockerSwarm } from '../../src/adapters/docker/swarm/docker-swarm.ts';
import { run } from '../../src/adapters/process/run.ts';
import type { SwarmFileKind } from '../../src/core/swarm/desired.ts';
import { withFileIds } from '../../src/core/swarm/files.ts';
import { NAMESPACE_LABEL, type ObservedSwarm } from '../../src/core/swarm/objects.ts';
import { resolveStack } from '../core/swarm/resolve-stack.ts';
import { until } from '../e2e/fleet.ts';
import { startSwarm } from '../hosts/swarm.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const NAME = 'wlt-specs';
const FIXTURE = join(import.meta.dirname, '../../fixtures/swarm-stack');
const FILES = Object.fromEntries(
  ['docker-compose.yml', 'literal.env'].map((name) => [name, readFileSync(join(FIXTURE, name), 'utf8')]),
);

const listOwnNetworks = ({ networks }: ObservedSwarm) =>
  networks.filter(({ Labels }) => Labels?.[NAMESPACE_LABEL] === NAME);

/** The specs as the engine stores them, with the names of networks in place of their IDs. */
function describeServices({ services, networks }: ObservedSwarm): unknown {
  let text = JSON.stringify(Object.fromEntries(services.map(({ Spec }) => [Spec.Name, Spec])));
  for (const { Id, Name } of networks) text = text.replaceAll(Id, Name);
  return JSON.parse(text);
}

function describeNetworks(observed: ObservedSwarm): unknown {
  const entries = listOwnNetworks(observed).map(({ Name, Labels, Driver, Internal, Attachable, Options, IPAM }) => {
    const mtu = (Options as Record<string, string>)['com.docker.network.driver.mtu'];
    return [
      Name,
      { Labels, Driver, Internal, Attachable, mtu, hasSubnet: JSON.stringify(IPAM).includes('10.223.7.0') },
    ];
  });
  return Object.fromEntries(entries);
}

it('creates the same services and networks as docker stack deploy', async () => {
  const cluster = await startSwarm(['solo'], { images: [] });
  onTestFinished(() => cluster.stop());
  const host = { url: cluster.manager.directAddress, certificates: null };
  const engine = openDockerEngine({ host, run, clock: new RealClock() });
  const swarm = openDockerSwarm({ host, run });
  const sim = new SimEnvironment();
  onTestFinished(async () => {
    sim.dispose();
    await Promise.all([engine.close(), swarm.close()]);
  });
  const { signal } = new AbortController();
  const createFile = async (kind: SwarmFileKind, Name: string) =>
    new Map([[Name, await swarm.createFile(kind, { Name }, Buffer.from('content'), signal)]]);
  const ids = { config: await createFile('config', `${NAME}-settings`), secret: await createFile('secret', 'token') };

  await cluster.deployStack(NAME, FILES, 'docker-compose.yml');
  const expected = await swarm.observe();
  expect(expected.services).toHaveLength(6);
  for (const { ID } of expected.services) await swarm.removeService(ID, signal);
  for (const { Id } of listOwnNetworks(expected)) await until(() => swarm.removeNetwork(Id, signal), Boolean);

  sim.deps = { ...sim.deps, engine };
  const { resolved, diagnostics } = await resolveStack(sim, NAME, FILES);
  expect(diagnostics.filter(({ severity }) => severity === 'error')).toEqual([]);
  for (const { spec, isExternal } of resolved!.desired.swarm!.networks)
    if (!isExternal) await swarm.createNetwork(spec, signal);
  for (const spec of (await resolved!.model()).swarm!.services.values())
    await swarm.createService(withFileIds(spec, ids), signal);

  const actual = await swarm.observe();
  expect(describeServices(actual)).toEqual(describeServices(expected));
  expect(describeNetworks(actual)).toEqual(describeNetworks(expected));
});
