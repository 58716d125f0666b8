// Tests how the backups page rates a stack. It must never call data safe that is not.
import { expect, it } from 'vitest';
import {
  adviseFirstBackup,
  explainRating,
  listEntries,
  rateProtection,
} from '../../dashboard/src/pages/backups/describe.ts';
import type { StackTimeline } from '../../src/app/backups/timeline.ts';

function rate(fields: object, hasArchiveList = true) {
  const timeline = {
    protection: { state: 'ok', warnings: [] },
    status: { last: { archive: 'a' } },
    archives: [{ kind: 'archive', id: 'a' }],
    ...fields,
  };
  return rateProtection(timeline as unknown as StackTimeline, hasArchiveList);
}

it.each([
  ['ok', {}],
  ['drill-failed', { protection: { state: 'drill-failed' } }],
  ['damaged', { archives: [{ kind: 'damaged', id: 'a' }] }],
  ['removed', { archives: [] }],
  ['not-deployed', { protection: null }],
])('rates a stack as %s with %j', (protection, fields) => {
  expect(rate(fields)).toBe(protection);
});

it('does not conclude anything from a store that it could not read', () => {
  expect(rate({ archives: [] }, false)).toBe('unknown');
});

it("explains a rating with its own reason, and not with another problem's", () => {
  const warnings = [{ kind: 'partial', message: 'a mount is left out' }];
  const timeline = { protection: { state: 'partial', warnings }, failure: 'a hook failed' } as unknown as StackTimeline;
  expect(explainRating(timeline, 'partial')).toBe('a mount is left out');
  expect(explainRating(timeline, 'damaged')).toBe('the last archive cannot be read');
});

it('dates the outcome of a drill by its end, and a running one by its start', () => {
  const drill = { id: 'a', operation: 'drill', outcome: 'succeeded', message: '', startedAtMs: 1, endedAtMs: 30 };
  const runs = [drill, { ...drill, id: 'b', outcome: 'running', startedAtMs: 40, endedAtMs: 0 }];
  const entries = listEntries({ archives: [], runs } as unknown as StackTimeline);
  expect(entries.map(({ atMs }) => atMs)).toEqual([40, 30]);
});

it('advises a schedule only if the stack has none', () => {
  expect(adviseFirstBackup(null)).toContain('backup.schedule');
  expect(adviseFirstBackup('51 4 * * *')).not.toContain('backup.schedule');
});
