// The three-way merge of a file that both a pull request and the tracked branch changed.
import { expect, it } from 'vitest';
import { mergeText } from '../../../src/core/diff/merge-text.ts';

const toLines = (letters: string): string => letters.replace(/./g, '$&\n');

it.each([
  ['Xbcde', 'abcdY', 'XbcdY'],
  ['bcde', 'abcYde', 'bcYde'],
  ['aXcde', 'aXcdeY', 'aXcdeY'],
  ['aXcde', 'aYcde', null],
  ['aXcde', 'abYde', null],
  ['abcdeX', 'abcdeY', null],
])('merges %s and %s from abcde', (ours, theirs, merged) => {
  expect(mergeText(toLines('abcde'), toLines(ours), toLines(theirs))).toBe(merged && toLines(merged));
});
