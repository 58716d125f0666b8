// The rows of a stack's history, and the dashboard's words.
import { expect, it } from 'vitest';
import { foldRuns, mergeAttempts } from '../../dashboard/src/pages/stack/fold-runs.ts';
import { formatReason, formatTrigger, formatVersion, shortenIds } from '../../dashboard/src/status/labels.ts';
import type { RunSummary } from '../../src/app/stacks/history.ts';
import { REASONS } from '../../src/core/status/condition.ts';

it.each([
  ['deploy failed a, heal succeeded b, deploy failed a, deploy failed a', [3, 1]],
  ['deploy failed a, deploy failed b', [1, 1]],
  ['deploy failed a, rollback succeeded b, deploy failed a', [1, 1, 1]],
  ['backup failed a, backup succeeded a, backup succeeded a, backup failed a', [1, 1, 1, 1]],
  ['job failed a, job failed a', [1, 1]],
])('folds %s into rows of %j', (history, sizes) => {
  const runs = history.split(', ').map((run) => {
    const [operation, outcome, digest] = run.split(' ');
    return { operation, outcome, digest } as RunSummary;
  });
  expect(foldRuns(runs).map(({ length }) => length)).toEqual(sizes);
});

it('gives a row the trigger and the time of its newest attempt, and the changes of its first', () => {
  const first = { trigger: 'poll', startedAtMs: 1, changes: ['recreate web'] } as unknown as RunSummary;
  const row = mergeAttempts([{ ...first, trigger: 'retry', startedAtMs: 2, changes: [] }, first]);
  expect(row.trigger).toBe('retry');
  expect(row.startedAtMs).toBe(2);
  expect(row.changes).toEqual(['recreate web']);
});

it('has plain words for every reason, and names the most telling trigger', () => {
  for (const reason of REASONS) expect(formatReason(reason)).not.toMatch(/[a-z][A-Z]/);
  expect(formatTrigger('api:ci, engine, rollback')).toBe('after a failed deploy');
  expect(formatTrigger('schedule', true, 'deploy')).toBe('at a routine check');
  expect(formatTrigger('schedule', true, 'backup')).toBe('on schedule');
  expect(formatTrigger('nudge, api:anna@example.org')).toBe('requested by anna@example.org');
});

it('shortens IDs, but not where they must be copied', () => {
  const id = 'ab'.repeat(32);
  expect(shortenIds(`archive ${id}; done`)).toBe('archive abababababab; done');
  for (const text of [`run \`restore --archive ${id}\``, `/volumes/${id}/_data`, `volume ${id}`])
    expect(shortenIds(text)).toBe(text);
});

it.each([
  ['registry.test:5000/acme/shop:2.4@sha256:0123', 'shop:2.4'],
  ['registry.test:5000/shop', 'shop@0123456'],
  ['shop:main', 'shop:main@0123456'],
])('shows the version of %s as %s', (image, version) => {
  expect(formatVersion({ image, digest: '0123456789ab' })).toBe(version);
});
