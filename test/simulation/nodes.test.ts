// Seeded runs with three nodes: random pushes, drift, restarts and outages of two nodes. The third must never notice.
import { expect, it } from 'vitest';
import { FLEET } from '../../src/core/state/stack-id.ts';
import { compose, declare, NodeFleet, READY } from '../controller/node-fleet.ts';
import { SimulatedClock } from '../sim/simulated-clock.ts';
import { listSeeds } from './seeds.ts';

const STEPS = 12;
const PAUSES_MS = [0, 200, 1_000, 4_000];
/** A fetch, a deploy and the stability wait. It is shorter than the time in which a silent node is noticed. */
const PROMPT_MS = 8_000;
const CONVERGENCE_MS = 10 * 60_000;
const FLAKY_NODES = ['attic', 'cellar'] as const;

it.each(listSeeds('1-2'))(
  'seed %i delays no healthy node, and converges on all of them',
  { timeout: 120_000 },
  async (seed) => {
    const fleet = new NodeFleet();
    const dice = new SimulatedClock({ seed });
    const pick = <T>(choices: readonly T[]): T => choices[Math.floor(dice.random() * choices.length)]!;
    let version = 0;
    const render = (name: string, settings: string) =>
      declare(name, settings, `${compose()}    labels: { version: "${++version}" }\n`);
    const endOutage = (node: (typeof FLAKY_NODES)[number]): void => {
      fleet.dropping.delete(node);
      fleet.worlds[node].setReachable(true);
    };
    let hasExtra = false;
    const disturbances: readonly (() => unknown)[] = [
      () => fleet.push(render('proxy', 'nodes: [attic, cellar]')),
      () => {
        hasExtra = !hasExtra;
        fleet.push(hasExtra ? render('extra', 'node: attic') : { 'stacks/extra': null });
      },
      () => fleet.dropping.add(pick(FLAKY_NODES)),
      () => fleet.worlds[pick(FLAKY_NODES)].setReachable(false),
      () => endOutage(pick(FLAKY_NODES)),
      () => {
        const { engine } = fleet.worlds[pick(FLAKY_NODES)];
        for (const container of [...engine.containers.values()].slice(0, 1)) engine.remove(container);
      },
      async () => {
        await fleet.stop();
        await fleet.start();
      },
      async () => {
        fleet.push(render('wiki', ''));
        await fleet.until({ wiki: READY }, PROMPT_MS);
      },
    ];
    try {
      fleet.push({ ...render('proxy', 'nodes: [attic, cellar]'), ...render('wiki', '') });
      await fleet.start();
      for (let step = 0; step < STEPS; step++) {
        await pick(disturbances)();
        await fleet.wait(pick(PAUSES_MS));
      }
      for (const node of FLAKY_NODES) endOutage(node);
      const listProjects = () => [...FLAKY_NODES, 'local' as const].map((node) => fleet.listProjects(node));
      const expected = [hasExtra ? ['extra', 'proxy'] : ['proxy'], ['proxy'], ['wiki']];
      const deadlineMs = fleet.sim.clock.nowMs() + CONVERGENCE_MS;
      while (listProjects().join(';') !== expected.join(';') && fleet.sim.clock.nowMs() < deadlineMs)
        await fleet.wait(1_000);
      await fleet.until({ 'proxy@attic': READY, 'proxy@cellar': READY, wiki: READY, [FLEET]: READY }, CONVERGENCE_MS);
      expect(listProjects()).toEqual(expected);
      const [first, second] = FLAKY_NODES.map((node) => fleet.worlds[node].containersOf('proxy')[0]?.spec.labels);
      expect(second?.['version']).toBe(first?.['version']);
    } finally {
      await fleet.dispose();
    }
  },
);
