// What the stack's page says about the result of an action, and when that result is outdated.
import { expect, it } from 'vitest';
import {
  describeReconcile,
  identifyBlockers,
  identifyFailure,
  identifyHolds,
} from '../../dashboard/src/status/action-results.ts';
import type { StackHold } from '../../src/core/status/stack-holds.ts';
import type { StatusSummary } from '../../src/core/status/summary.ts';

type Problem = NonNullable<StatusSummary['problem']>;

const END = { action: 'resume', help: '' } as const;
const STOP: StackHold = { kind: 'stopped', reason: 'Stopped', message: '', service: '', untilMs: 0, end: END };

const identify = (reason: Problem['reason'], level: Problem['level'], sinceMs = 0) =>
  identifyFailure({
    failed: null,
    problem: { condition: 'Ready', reason, level, message: '', sinceMs, isRetrying: false },
  });

it('says that a reconcile changes nothing while the whole stack is paused', () => {
  expect(describeReconcile({ holds: [{ ...STOP, kind: 'suspended', reason: 'Suspended' }] }).label).toMatch(
    /^Nothing .* suspended$/,
  );
  expect(describeReconcile({ holds: [STOP] }).label).toMatch(/^Nothing .* stopped$/);
  expect(describeReconcile({ holds: [{ ...STOP, service: 'web' }] }).label).toBe('Reconcile triggered');
});

it('takes another failure for a new one, but not a retry, a pause or a finished rollback', () => {
  expect(identify('HookFailed', 'error')).not.toBe(identify('CrashLoop', 'error'));
  expect(identify('HookFailed', 'error', 1)).toBe(identify('HookFailed', 'error', 2));
  expect(identify('Suspended', 'info')).toBeNull();
  expect(identify('RolledBack', 'warning')).toBeNull();
});

it('tells a new suspension from the one that a resume has ended', () => {
  const suspend = (sinceMs: number) =>
    identifyHolds({ holds: [{ kind: 'suspended', reason: '', service: '', untilMs: 0, sinceMs }] });
  expect(suspend(1)).toEqual(suspend(1));
  expect(suspend(2)).not.toEqual(suspend(1));
});

it('counts a backup as a blocker only while it runs', () => {
  const idle = { holds: [], attempt: null };
  expect(
    identifyBlockers({ ...idle, activities: [{ kind: 'backup', sinceMs: 1, trigger: 'cli', isCancellable: true }] }),
  ).toHaveLength(1);
  expect(identifyBlockers(idle)).toHaveLength(0);
});
