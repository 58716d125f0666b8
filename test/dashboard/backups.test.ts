// Tests how the backups page rates a stack. It must never call data safe that is not.
import { expect, it } from 'vitest';
import { rateProtection } from '../../dashboard/src/pages/backups/describe.ts';
import type { StackCoverage } from '../../src/app/backups/coverage.ts';
import type { StackTimeline } from '../../src/app/backups/timeline.ts';

const archive = { kind: 'archive', id: 'a', madeAtMs: 100, damagedAtMs: null };
const failedAt = (startedAtMs: number) => [{ operation: 'backup', outcome: 'failed', message: 'no', startedAtMs }];

function rate(fields: object, mounts: readonly string[] | null = ['captured'], hasArchiveList = true) {
  const timeline = { isDeployed: true, status: null, lastDrill: null, archives: [archive], runs: [], ...fields };
  const coverage = mounts ? { fault: null, mounts: mounts.map((status) => ({ status })) } : undefined;
  return rateProtection(timeline as unknown as StackTimeline, coverage as StackCoverage | undefined, hasArchiveList);
}

it.each([
  ['ok', {}],
  ['ok', { runs: failedAt(50) }],
  ['failing', { runs: failedAt(150) }],
  ['damaged', { archives: [{ ...archive, damagedAtMs: 1 }] }],
  ['overdue', { status: { state: 'overdue' } }],
  ['drillFailed', { lastDrill: { outcome: 'failed' } }],
  ['partial', { archives: [{ ...archive, partial: true }] }],
  ['missing', { archives: [], status: { state: 'ok', last: { archive: 'removed', atMs: 100 } } }],
  ['pending', { archives: [], status: { state: 'pending' } }],
  ['removed', { isDeployed: false }],
])('rates a stack as %s with %j', (protection, fields) => {
  expect(rate(fields)).toBe(protection);
});

it('counts a mount that no backup would hold, even if it is newer than the archive', () => {
  expect(rate({}, ['captured', 'uncovered'])).toBe('partial');
});

it('does not conclude anything from what it could not read', () => {
  expect(rate({ archives: [] }, ['excluded'])).toBe('stateless');
  expect(rate({ archives: [] }, null)).toBe('unknown');
  expect(rate({ archives: [] }, ['captured'], false)).toBe('unknown');
});
