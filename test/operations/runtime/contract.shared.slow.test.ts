// Runs the contract of the runtimes on the simulator.
import { afterAll, beforeAll, describe } from 'vitest';
import { listProjectContainers } from '../../../src/core/diff/containers.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { type RuntimeHarness, runRuntimeContract } from '../../contract/runtime-contract.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const stack = 'shop';

type EngineAccess = Omit<RuntimeHarness, 'push' | 'windlass'>;

function accessCompose(sim: SimEnvironment): EngineAccess {
  const listContainers = async (service: string) =>
    listProjectContainers(await sim.ctx.observer.observe('all'), stack).filter(
      (container) => container.service === service && container.state === 'running',
    );
  return {
    listRunning: async (service) => (await listContainers(service)).map(({ name }) => name),
    listStarts: async (service) =>
      (await listContainers(service)).map(({ id, detail }) => `${id} ${detail?.startedAt}`),
    async removeService(service) {
      for (const { id } of await listContainers(service)) sim.world.remove(id);
    },
    async listResources() {
      const { containers, networks } = await sim.deps.engine.observe({ inspect: 'known' });
      return [...containers, ...networks].filter(({ project }) => project === stack).map(({ name }) => name);
    },
  };
}

function accessSwarm({ world: { swarm } }: SimEnvironment): EngineAccess {
  const listRunning = async (service: string) =>
    swarm
      .liveTasks(`${stack}_${service}`)
      .filter(({ Status }) => Status.State === 'running')
      .map(({ Slot, ID }) => `${stack}_${service}.${Slot}.${ID}`);
  return {
    listRunning,
    listStarts: listRunning,
    removeService: async (service) => swarm.removeService(`${stack}_${service}`),
    listResources: async () => [...swarm.services.map(({ Spec }) => Spec), ...swarm.networks].map(({ Name }) => Name),
  };
}

describe.each([
  ['compose', accessCompose],
  ['swarm', accessSwarm],
] as const)('the simulated %s runtime', (runtime, access) => {
  let sim: SimEnvironment;
  beforeAll(() => {
    sim = new SimEnvironment();
  });
  afterAll(() => sim.dispose());
  runRuntimeContract({
    runtime,
    stack,
    node: 'local',
    getHarness: () => ({
      ...access(sim),
      push: (files) => sim.source.push(files),
      windlass: (...args) => windlass(sim, args),
    }),
  });
});
