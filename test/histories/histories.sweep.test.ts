// Runs generated histories against the built program. test/README.md describes the variables.
import { afterAll, expect, it } from 'vitest';
import { parseSeeds } from '../simulation/seeds.ts';
import { createProjectVariant } from './generated-project.ts';
import { formatSteps, type Outcome, runHistory } from './history.ts';
import { SHOP_VARIANT } from './shop/variant.ts';
import { runStoreHistory } from './store/store-history.ts';
import { isProtectedSeed } from './system/protection.ts';
import { SLOWDOWN } from './system/slowdown.ts';

const describeSettings = (seed: number): string =>
  isProtectedSeed(seed) ? 'the settings of protect' : 'plain settings';

/**
 * The default seeds have a move, a takeover, hooks, a rollback, lost state and deleted volumes.
 * The shop's seed restores across a hook's migration and across a change of its key.
 * Only seed 9109 has the settings of `protect`, because the gate makes each update several times as slow.
 * CI runs the seed on two nodes, which is its only move to another node on real engines, and the release suite the others.
 */
const VARIANTS = [
  { subject: 'two nodes', variant: createProjectVariant(2), variable: 'WINDLASS_TWO_NODE_SEEDS', byDefault: '9114' },
  { subject: 'the shop', variant: SHOP_VARIANT, variable: 'WINDLASS_SHOP_SEEDS', byDefault: '1503' },
  { subject: 'one node', variant: createProjectVariant(1), variable: 'WINDLASS_SEEDS', byDefault: '9109' },
] as const;

const shrinks = Boolean(process.env.WINDLASS_SHRINK);
const keepsFailure = Boolean(process.env.WINDLASS_KEEP);
const hasSelection = process.env.WINDLASS_STORE_SEEDS || VARIANTS.some(({ variable }) => process.env[variable]);
const outcomes: Outcome[] = [];

const selectOptions = (variable: string, timeout: number) => ({
  timeout,
  tags: hasSelection || variable === 'WINDLASS_TWO_NODE_SEEDS' ? [] : ['release-only'],
});

for (const { subject, variant, variable, byDefault } of VARIANTS) {
  const text = hasSelection ? process.env[variable] : byDefault;
  for (const seed of text ? parseSeeds(variable, text) : [])
    it.concurrent(
      `seed ${seed} on ${subject}, with ${describeSettings(seed)}, keeps the guarantees`,
      selectOptions(variable, shrinks ? 0 : 1_800_000 * SLOWDOWN),
      async () => {
        const startMs = performance.now();
        const outcome = await runHistory(variant, { seed, shrinks, keepsFailure });
        const { failure } = outcome;
        outcomes.push(outcome);
        const seconds = Math.round((performance.now() - startMs) / 1000);
        const title = `${variable}=${seed} with ${describeSettings(seed)} ${failure ? 'failed' : 'passed'} after ${seconds} s`;
        const replay = `Replay: ${variable}=${seed} npm run test:histories`;
        const details = failure ? [failure.message, failure.evidence, replay] : [];
        console.log([title, formatSteps(outcome), ...details].join('\n'));
        if (failure) throw new Error(`${failure.message}\n${replay}`);
      },
    );
}

const storeSeeds = hasSelection ? process.env.WINDLASS_STORE_SEEDS : '14';
for (const seed of storeSeeds ? parseSeeds('WINDLASS_STORE_SEEDS', storeSeeds) : [])
  it.concurrent(
    `seed ${seed} on the stores leaves good archives that restore`,
    selectOptions('WINDLASS_STORE_SEEDS', 1_800_000 * SLOWDOWN),
    async () => expect(await runStoreHistory(seed, 'short')).toEqual([]),
  );

afterAll(() => {
  const names = outcomes.flatMap(({ steps }) => steps.map(({ name }) => name));
  const rows = [...Map.groupBy(names, (name) => name)].sort(([, left], [, right]) => right.length - left.length);
  const countHistories = (name: string) => outcomes.filter(({ steps }) => steps.some((step) => step.name === name));
  const lines = rows.map(
    ([name, all]) => `${String(all.length).padStart(5)} in ${String(countHistories(name).length).padEnd(4)}${name}`,
  );
  console.log(`How often each step ran, and in how many of the ${outcomes.length} histories:\n${lines.join('\n')}`);
});
