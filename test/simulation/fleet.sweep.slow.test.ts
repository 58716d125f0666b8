// Runs the seeded simulation. test/README.md describes WINDLASS_SEEDS.
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { sweep } from '../sweep.ts';
import { listSeeds } from './seeds.ts';
import { Simulation } from './simulation.ts';

vi.mock('node:fs/promises', () => import('./blocking-fs.ts'));

const QUICK_SEEDS = '1-8';
const HISTORY_LINES = 300;

const seeds = listSeeds(QUICK_SEEDS);

beforeAll(() => void vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] }));
afterAll(() => void vi.useRealTimers());

// Seeds that were asked for all run.
it.each(sweep(seeds, (seed) => seed <= 4 || Boolean(process.env['WINDLASS_SEEDS'])))(
  'seed %i loses no data, is Ready only while running, and converges',
  { timeout: 120_000 },
  async (seed) => {
    const simulation = new Simulation(seed);
    const failure = await simulation.run().catch((error: unknown) => error);
    if (seeds.length === 1) console.log(simulation.history.slice(0, HISTORY_LINES).join('\n'));
    expect(failure, `WINDLASS_SEEDS=${seed} prints the history`).toBeUndefined();
  },
);

it('gives a seed the same history every time', { tags: 'release-only', timeout: 120_000 }, async () => {
  const [first, second] = [new Simulation(seeds[0]!), new Simulation(seeds[0]!)];
  for (const simulation of [first, second]) await simulation.run().catch(() => {});
  expect(first.history.length).toBeGreaterThan(10);
  expect(second.history).toEqual(first.history);
});
