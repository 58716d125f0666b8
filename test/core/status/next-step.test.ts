// Tests the help for a failure whose error code is not at hand.
import { expect, it } from 'vitest';
import { findProblem } from '../../../src/core/status/next-step.ts';

const failed = [{ type: 'Ready', status: 'False', reason: 'Failed', message: 'no such command', sinceMs: 0 }];

it('points to a plan for a failure that came before any deploy', () => {
  expect(findProblem('shop', failed)?.help).toContain('`windlass plan shop`');
});

it('does not point to a plan while a failed deploy is retried, because a plan would not meet its error', () => {
  const attempt = { operation: 'update', count: 2, lastFault: null };
  expect(findProblem('shop', failed, { attempt })?.help).toBe('remove the cause that the error names');
});
