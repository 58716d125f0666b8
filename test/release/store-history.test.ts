// Takes the stores through sixty backups with every mishap.
import { expect, it } from 'vitest';
import { runStoreHistory } from '../histories/store/store-history.ts';
import { SLOWDOWN } from '../histories/system/slowdown.ts';
import { parseSeeds } from '../simulation/seeds.ts';

it.each(parseSeeds('WINDLASS_STORE_SEEDS', process.env.WINDLASS_STORE_SEEDS || '1'))(
  'seed %i leaves stores whose good archives restore',
  async (seed) => expect(await runStoreHistory(seed, 'long')).toEqual([]),
  3_600_000 * SLOWDOWN,
);
