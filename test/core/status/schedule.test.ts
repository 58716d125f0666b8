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
    ['is not due immediately after the clock was set back', '28T00:00', '02T03:00', false],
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

describe('the backoff after a failed backup', () => {
  it('doubles from a minute to an hour', () => {
    expect([1, 2, 3, 6, 7, 50].map((failures) => backoffMs(failures, 0.5, DISRUPTIVE_BACKOFF) / 60_000)).toEqual([
      1, 2, 4, 32, 60, 60,
    ]);
  });
});
