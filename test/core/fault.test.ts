import { expect, it } from 'vitest';
import { getErrorMessage } from '../../src/core/fault.ts';

it('names the first error if the clean-up of `using` fails too', () => {
  const error = new SuppressedError(new Error('cannot close'), new Error('the disk is full'), 'suppressed');
  expect(getErrorMessage(error)).toBe('the disk is full');
});
