// Takes the stores through passing troubles with each setup.
import { expect, it } from 'vitest';
import { runStoreHistory } from '../histories/store/store-history.ts';
import { SLOWDOWN } from '../histories/system/slowdown.ts';
import { parseSeeds } from '../simulation/seeds.ts';

it.each(parseSeeds('WINDLASS_STORE_SEEDS', process.env.WINDLASS_STORE_SEEDS || '1,2,3,4'))(
  'seed %i loses nothing through passing troubles',
  async (seed) => expect(await runStoreHistory(seed, 'troubles')).toEqual([]),
  1_800_000 * SLOWDOWN,
);
