// Tests the names under which the progress items of a request are shown.
import { expect, it } from 'vitest';
import { formatItemName } from '../../../src/core/request/item-name.ts';

it('rewords the stored names, also behind a stack, and keeps all others', () => {
  expect(['beside its archive', 'shop, going back', 'volume data'].map(formatItemName)).toEqual([
    'comparison with the archive',
    'shop, rollback',
    'volume data',
  ]);
});
