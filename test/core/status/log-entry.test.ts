// How the lines of a kept log are shown.
import { expect, it } from 'vitest';
import { foldRepeatedLines } from '../../../src/core/status/log-entry.ts';

it('folds only the lines that follow each other', () => {
  expect(foldRepeatedLines(['boom', 'boom', 'boom', 'ready', 'boom'])).toEqual(['boom (3 times)', 'ready', 'boom']);
});
