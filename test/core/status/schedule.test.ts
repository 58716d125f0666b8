import { describe, expect, it } from 'vitest';
import { backoffMs, DISRUPTIVE_BACKOFF } from '../../../src/core/status/backoff.ts';
import { isDue, nextRunMs, validateSchedule } from '../../../src/core/status/schedule.ts';

const inJune = (text: string): number => Date.parse(`2026-06-${text}Z`);

describe('a schedule', () => {
  it.each([
    ['is not due before its time', '01T03:00', '02T02:59:59', false],
    ['is due at its time', '01T03:00', '02T03:00', true],
    ['stays due after missed runs', '01T03:00', '09T12:00', true],
    ['is not due again after a run', '02T03:00:01', '02T23:59', false],
    ['is not due right after a manual run', '02T02:59:59', '02T02:59:59', false],
    ['is due at once if the last run is dated weeks ahead', '28T00:00', '02T03:00', true],
  ])('%s', (_, last, now, expected) => {
    expect(isDue('0 3 * * *', inJune(last), inJune(now))).toBe(expected);
  });

  it('uses UTC, and returns the first run strictly after the given time', () => {
    expect(nextRunMs('0 3 * * *', inJune('01T03:00'))).toBe(inJune('02T03:00'));
    expect(nextRunMs('30 4 * * 1', inJune('01T00:00'))).toBe(inJune('01T04:30'));
  });

  it.each([
    ['0 3 * * *', null],
    ['  0 3 * * *  ', null],
    ['0 0 29 2 *', null],
    ['0 0 30 2 *', /never/],
    ['61 3 * * *', /minute|range|61/i],
    ['0 0 3 * * *', /part|6|second/i],
  ])('validates %s', (schedule, expected) => {
    if (expected === null) expect(validateSchedule(schedule)).toBeNull();
    else expect(validateSchedule(schedule)).toMatch(expected);
  });
});

describe('daylight saving time', () => {
  it.each([
    ['30 2 * * *', 'Europe/Berlin', ['03-28T01:30', '03-29T01:00', '03-30T00:30']],
    ['30 2 * * *', 'Europe/Berlin', ['10-24T00:30', '10-25T00:30', '10-26T01:30']],
    ['30 2,3 * * *', 'Europe/Berlin', ['03-28T02:30', '03-29T01:00', '03-29T01:30', '03-30T00:30']],
    ['30 * * * *', 'Europe/Berlin', ['10-24T23:30', '10-25T00:30', '10-25T01:30', '10-25T02:30']],
    ['* * * * *', 'Europe/Berlin', ['03-29T00:59', '03-29T01:00', '03-29T01:01']],
    ['* * * * *', 'Europe/Berlin', ['10-25T00:59', '10-25T01:00', '10-25T01:01']],
    ['30 1 * * *', 'America/New_York', ['10-31T05:30', '11-01T05:30', '11-02T06:30']],
    ['15 2 * * *', 'Australia/Lord_Howe', ['10-02T15:45', '10-03T15:30', '10-04T15:15']],
  ])('runs %s in %s at %j, from whenever it is asked', (cron, timezone, times) => {
    const runs = times.map((time) => Date.parse(`2026-${time}Z`));
    // Going backwards keeps an earlier answer from being reused.
    for (let atMs = runs.at(-1) - 1; atMs >= runs[0]; atMs -= Math.min((runs[1] - runs[0]) / 2, 25 * 60_000))
      expect(nextRunMs({ cron, timezone }, atMs)).toBe(runs.find((runMs) => runMs > atMs));
  });
});

describe('the backoff after a failed backup', () => {
  it('doubles from a minute to an hour', () => {
    expect([1, 2, 3, 6, 7, 50].map((failures) => backoffMs(failures, 0.5, DISRUPTIVE_BACKOFF) / 60_000)).toEqual([
      1, 2, 4, 32, 60, 60,
    ]);
  });
});
