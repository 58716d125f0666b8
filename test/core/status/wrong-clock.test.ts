// The rules for schedules, retention and restic's parent after a jump of the clock, and the count of hours.
import { describe, expect, it } from 'vitest';
import { findParent, formatOrderTags } from '../../../src/adapters/restic/node/parent-snapshot.ts';
import { rankArchives } from '../../../src/core/archive/last-state.ts';
import { getOrderMs, placeAfter } from '../../../src/core/archive/order.ts';
import { decideRetention, type RetentionCandidate, type RetentionInput } from '../../../src/core/archive/retention.ts';
import { changeRetention } from '../../../src/core/archive/retention-change.ts';
import { listOtherTimes, observeClock, type WatchedClock } from '../../../src/core/status/clock-jumps.ts';
import { findLastMs, isDue, judgeSchedule } from '../../../src/core/status/schedule.ts';

const HOUR = 3600_000;
const DAY = 24 * HOUR;
const onDay = (day: number): number => Date.UTC(2026, 0, 1, 4) + Math.round(day * DAY);

/** Makes an archive on each of the days, one after the other. Its ID is its day. */
function makeArchives(days: readonly number[]): readonly RetentionCandidate[] {
  let highestMs = 0;
  return days.map((day) => {
    const date = placeAfter(highestMs, onDay(day));
    highestMs = getOrderMs(date);
    return { id: String(day), ...date, purpose: 'backup', verifiedAtMs: null };
  });
}

const listKept = (days: readonly number[], rules: Partial<RetentionInput>): readonly number[] =>
  decideRetention({ archives: makeArchives(days), keep: null, pins: new Map(), nowMs: onDay(days.at(-1)!), ...rules })
    .filter(({ isKept }) => isKept)
    .map(({ id }) => Number(id));

describe('retention', () => {
  const keep = { daily: 3 };

  it('follows the order in which archives were made', () => {
    expect(listKept([1, 400, 3, 4], { keep: { last: 2 } })).toEqual([4, 3]);
    expect(listKept([1, 400, 3, 4, 5], { keep })).toEqual([5, 4, 3]);
  });

  it.each([400, -400])('gives no real day away for day %i', (wrong) => {
    expect(listKept([0, 1, 2, 3, wrong], { keep, otherTimesMs: [onDay(3)] })).toEqual([wrong, 3, 2, 1]);
    expect(listKept([1, 2, 3, wrong, 4], { keep })).toEqual([4, wrong, 3, 2]);
  });

  it('ends no grace period while a jump is in doubt', () => {
    const rules = { keep: { last: 1 }, former: [{ keep: null, endedAtMs: onDay(3), untilMs: onDay(10) }] };
    expect(listKept([1, 2, 400], { ...rules, otherTimesMs: [onDay(3)] })).toEqual([400, 2, 1]);
    expect(listKept([1, 2, 400], rules)).toEqual([400]);
    const archives = makeArchives([1]).map((archive) => ({ ...archive, purpose: 'safety' as const }));
    expect(listKept([400], { archives, otherTimesMs: [onDay(3)] })).toEqual([1]);
  });

  it('keeps the last archive of each hour, and gives notice of a lower count', () => {
    expect(listKept([0, 0.05, 0.06, 0.1, 0.11], { keep: { hourly: 2 } })).toEqual([0.11, 0.06]);
    const settings = (hourly: number) => ({ schedule: '0 * * * *', keep: { hourly } });
    expect(changeRetention({ current: settings(24), former: [] }, settings(6), onDay(0)).isTighter).toBe(true);
  });
});

describe('a jump', () => {
  const watch = (days: readonly number[], watcher: string | null = null): readonly number[] => {
    let watched: WatchedClock = { seenAtMs: onDay(0), jumps: [], watcher };
    for (const day of days) watched = observeClock(watched, onDay(day), 'controller');
    return listOtherTimes(watched);
  };

  it('is in doubt for a week', () => {
    expect(watch([400, 403, 406])).toEqual([onDay(6)]);
    expect(watch([400, 403, 406, 407])).toEqual([]);
  });

  it('is not confirmed by another one', () => expect(watch([400, 800])).toEqual([onDay(1), onDay(400)]));

  it('of a few days counts only while a controller runs', () => {
    expect(watch([3])).toEqual([]);
    expect(watch([3], 'controller')).toEqual([onDay(0)]);
  });
});

describe('a schedule', () => {
  it('goes on after a step back, but does not repeat a nightly run for a small one', () => {
    expect(isDue('0 3 * * *', onDay(400), onDay(1))).toBe(true);
    expect(isDue('*/10 * * * *', onDay(1), onDay(1) - 2 * HOUR)).toBe(true);
    expect(isDue('0 3 * * *', onDay(1), onDay(1) - 2 * HOUR)).toBe(false);
  });

  it('runs once, although other stored times stay in the future', () => {
    expect(findLastMs('0 3 * * *', [onDay(400), onDay(1), undefined], onDay(1))).toBe(onDay(1));
  });

  it('does not wait for a retry that a wrong clock has set', () => {
    const judge = (retryAtMs: number) =>
      judgeSchedule('0 3 * * *', onDay(1), { lastMs: onDay(0), durationMs: 0, retryAtMs, isUnderWay: () => false });
    expect(judge(onDay(400)).isDue).toBe(true);
    expect(judge(onDay(1) + HOUR).isDue).toBe(false);
  });
});

it('a recovery prefers the restored archive to a misdated one whose data the restore discarded', () => {
  const listed = makeArchives([1, 400]).map((archive) => ({ ...archive, stack: 'shop' }));
  const origin = { ...listed[0]!, restoredAtMs: onDay(3), restoredOrderMs: onDay(400) + 1 };
  expect(rankArchives(listed, 'shop', origin)[0]?.id).toBe('1');
});

it("restic's parent is the snapshot that was made last", () => {
  const ahead = { id: 'a', hostname: 'data', tree: 'ahead', atMs: onDay(400), tags: [] };
  const last = { ...ahead, tree: 'last', atMs: onDay(3), tags: formatOrderTags([ahead], onDay(3)) };
  expect(findParent([last, ahead], 'data')?.tree).toBe('last');
  expect(formatOrderTags([ahead, last], onDay(401))).toEqual([]);
});
