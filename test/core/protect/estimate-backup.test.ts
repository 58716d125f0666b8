// Tests the estimates of `windlass protect`, and holds its count of archives against retention itself.
import { expect, it } from 'vitest';
import { decideRetention, type RetentionPolicy } from '../../../src/core/archive/retention.ts';
import {
  type DataShare,
  estimateHistory,
  estimateSpace,
  estimateStop,
  type StopNeed,
} from '../../../src/core/protect/estimate-backup.ts';

const HOUR_MS = 3600_000;
const NOW_MS = Date.UTC(2026, 0, 5);
const GB = 1e9;
const photos: DataShare = {
  sizeBytes: 500 * GB,
  kind: 'library',
  isInRestic: true,
  isDumped: false,
  showsChanges: true,
};
const database: DataShare = { ...photos, sizeBytes: GB, kind: 'database' };
const HISTORY = { archives: 12, days: 90 };
const FIRST = { count: 0, isLastInRestic: false };

/** Returns the most archives that are ever left after a prune. */
function runRetention(gapHours: number, keep: RetentionPolicy): number {
  let times: number[] = [];
  let most = 0;
  for (let run = 0; run < 200; run++) {
    const nowMs = NOW_MS + run * gapHours * HOUR_MS;
    const archives = [...times, nowMs].map(
      (madeAtMs) => ({ id: String(madeAtMs), madeAtMs, purpose: 'backup', verifiedAtMs: null }) as const,
    );
    times = decideRetention({ archives, keep, pins: new Map(), nowMs }).flatMap(({ id, isKept }) =>
      isKept ? +id : [],
    );
    most = Math.max(most, times.length);
  }
  return most;
}

it.each<[string, number, RetentionPolicy]>([
  ['0 0 * * *', 24, { last: 3, daily: 7, weekly: 4, monthly: 3 }],
  ['0 0 * * *', 24, { monthly: 4 }],
  ['0 */6 * * *', 6, { last: 3, daily: 7 }],
  ['0 0 * * 1', 168, { last: 2, daily: 7, weekly: 4 }],
])('counts the archives that retention keeps with the schedule %s', (schedule, gapHours, keep) => {
  expect(estimateHistory(schedule, keep, NOW_MS).archives).toBe(runRetention(gapHours, keep));
});

it('counts a year of archives without `keep`', () => {
  expect(estimateHistory('0 0 * * *', undefined, NOW_MS).archives).toBe(365);
});

it('survives a schedule that is not valid', () => {
  expect(estimateHistory('99 0 * * *', undefined, NOW_MS).archives).toBe(1);
});

it('counts a whole copy for each archive without restic, and only the changes with it', () => {
  expect(estimateSpace([{ ...photos, isInRestic: false }], HISTORY, FIRST).totalBytes).toBe(6500 * GB);
  expect(estimateSpace([photos], HISTORY, FIRST).totalBytes).toBe(950 * GB);
  expect(estimateSpace([database], HISTORY, FIRST).totalBytes).toBe(13 * GB);
});

it('needs no room for a second copy of what restic has stored', () => {
  expect(estimateSpace([photos], HISTORY, FIRST).nextBytes).toBe(500 * GB);
  expect(estimateSpace([photos], HISTORY, { count: 1, isLastInRestic: true }).nextBytes).toBe(5 * GB);
});

it.each<[string, StopNeed, DataShare, boolean, string, number]>([
  ['auto', 'if-data-changes', photos, false, 'if-data-changes', 60_000],
  ['auto after a stop', 'if-data-changes', photos, true, 'likely', 60_000],
  ['auto without evidence', 'until-proven', photos, false, 'until-proven', 60_000],
  ['stop', 'always', photos, false, 'always', 60_000],
  [
    'auto with tar on NFS',
    'if-data-changes',
    { ...photos, isInRestic: false, showsChanges: false },
    false,
    'always',
    5_010_000,
  ],
])('expects the stop with %s', (_name, need, share, keptChanging, when, copyMs) => {
  const shares = [share, database, { ...database, isDumped: true, showsChanges: false }];
  expect(estimateStop({ services: new Map([['web', need]]), shares, keptChanging })).toEqual({
    when,
    services: { web: when },
    copyMs,
  });
});
