// Tests the comparison of engine API and Compose versions.
import { expect, it } from 'vitest';
import { isOlderVersion } from '../../src/core/older-version.ts';

it.each([
  ['1.9', '1.41', true],
  ['1.41', '1.41', false],
  ['2.0', '1.51', false],
  ['2.20.1', '2.20.2', true],
  ['2.20.2+ds1-0ubuntu1', '2.20.2', false],
  ['2.19.1-desktop.1', '2.20.2', true],
  ['', '1.41', true],
  ['dev', '2.20.2', false],
])('%s is older than %s: %s', (left, right, expected) => {
  expect(isOlderVersion(left, right)).toBe(expected);
});
