// `npm test` runs the unit and e2e projects; `npm run test:integration` runs the third.
import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { LongestFirst } from './scripts/vitest-order.ts';

const e2e = ['test/e2e/**/*.test.ts', 'test/contract/**/*.test.ts'];
const integration = ['test/integration/**/*.test.ts'];

const common = {
  pool: 'forks',
  // Every test file starts a new process, and TypeBox alone is hundreds of modules unless it is bundled first.
  deps: { optimizer: { ssr: { enabled: true, include: ['typebox'] } } },
};

const onEngine = {
  ...common,
  setupFiles: ['scripts/vitest-engine.ts'],
  testTimeout: 120_000,
  hookTimeout: 120_000,
  // These tests mostly wait for the engine.
  maxWorkers: 3,
};

export default defineConfig({
  test: {
    sequence: { sequencer: LongestFirst },
    projects: [
      {
        test: {
          ...common,
          name: 'unit',
          include: ['test/**/*.test.ts'],
          exclude: [...e2e, ...integration],
          // One more than there are cores, because some tests wait for git, restic or a timeout.
          maxWorkers: availableParallelism() + 1,
          testTimeout: 20_000,
          hookTimeout: 20_000,
          sequence: { groupOrder: 0 },
        },
      },
      { test: { ...onEngine, name: 'e2e', include: e2e, sequence: { groupOrder: 1 } } },
      {
        test: {
          ...onEngine,
          name: 'integration',
          include: integration,
          // These files start hosts and servers beside each other, so a test can take several times as long as it does alone.
          testTimeout: 300_000,
          hookTimeout: 300_000,
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});
