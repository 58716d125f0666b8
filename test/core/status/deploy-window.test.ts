import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { checkDeployWindows, type DeployWindow, validateWindow } from '../../../src/core/status/deploy-window.ts';

const HOUR = 3_600_000;
const window = (allow: string, hours: number, timezone = 'Europe/Berlin'): DeployWindow => ({
  allow,
  durationMs: hours * HOUR,
  timezone,
});
const nightly = window('0 22 * * *', 4);

function describeState(windows: readonly DeployWindow[], time: string): string {
  const { open, nextOpenMs } = checkDeployWindows(windows, Date.parse(time));
  if (open) return 'open';
  return nextOpenMs === null ? 'never' : new Date(nextOpenMs).toISOString().replace('.000Z', 'Z');
}

describe('a window', () => {
  it.each([
    ['is closed a millisecond before it opens', nightly, '2026-06-01T19:59:59.999Z', '2026-06-01T20:00:00Z'],
    ['is open from its first moment', nightly, '2026-06-01T20:00:00Z', 'open'],
    ['is open past midnight', nightly, '2026-06-01T23:59:59.999Z', 'open'],
    ['is closed at the moment when it ends', nightly, '2026-06-02T00:00:00Z', '2026-06-02T20:00:00Z'],
    ['opens an hour later in UTC in winter', nightly, '2026-12-01T20:30:00Z', '2026-12-01T21:00:00Z'],
    ['keeps its duration when the clocks go forward', nightly, '2026-03-29T00:59:59Z', 'open'],
    ['then ends an hour later in local time', nightly, '2026-03-29T01:00:00Z', '2026-03-29T20:00:00Z'],
    ['keeps its duration when the clocks go back', nightly, '2026-10-24T23:59:59Z', 'open'],
    ['then ends an hour earlier in local time', nightly, '2026-10-25T00:00:00Z', '2026-10-25T21:00:00Z'],
    [
      'opens after the gap when its time does not exist',
      window('30 2 * * *', 1),
      '2026-03-29T00:00:00Z',
      '2026-03-29T01:00:00Z',
    ],
    [
      'opens once when its local time occurs twice',
      window('30 2 * * *', 0.5),
      '2026-10-25T01:35:00Z',
      '2026-10-26T01:30:00Z',
    ],
    ['may open on weekdays only', window('0 8 * * 1-5', 2), '2026-06-06T07:00:00Z', '2026-06-08T06:00:00Z'],
    ['may overlap its next opening', window('0 * * * *', 5), '2026-06-01T12:34:56Z', 'open'],
    ['never opens on an impossible date', window('0 0 30 2 *', 1), '2026-06-01T00:00:00Z', 'never'],
  ])('%s', (_, candidate, time, expected) => {
    expect(describeState([candidate], time)).toBe(expected);
  });

  it('is not required: without windows, deploys are always allowed', () => {
    expect(describeState([], '2026-06-01T00:00:00Z')).toBe('open');
  });

  it('combines with others: any open window allows a deploy, and the earliest opening is next', () => {
    const both = [nightly, window('0 12 * * *', 1, 'UTC')];
    expect(describeState(both, '2026-06-01T12:30:00Z')).toBe('open');
    expect(describeState(both, '2026-06-01T20:30:00Z')).toBe('open');
    expect(describeState(both, '2026-06-01T13:00:00Z')).toBe('2026-06-01T20:00:00Z');
    expect(describeState(both, '2026-06-02T00:00:00Z')).toBe('2026-06-02T12:00:00Z');
  });

  it('is open at the reported next opening, and closed just before it', async () => {
    const anyWindow = fc.record({
      allow: fc.constantFrom('0 22 * * *', '*/7 3 * * *', '30 2 * * 0', '15 1,13 1 * *'),
      durationMs: fc.integer({ min: 1_000, max: 30 * HOUR }),
      timezone: fc.constantFrom('Europe/Berlin', 'America/New_York', 'Australia/Lord_Howe', 'UTC'),
    });
    const anyInstant = fc.integer({ min: Date.UTC(2026, 0), max: Date.UTC(2027, 0) });
    await fc.assert(
      fc.property(anyWindow, anyInstant, (candidate, atMs) => {
        const { open, nextOpenMs } = checkDeployWindows([candidate], atMs);
        if (open || nextOpenMs === null) return;
        expect(nextOpenMs).toBeGreaterThan(atMs);
        expect(checkDeployWindows([candidate], nextOpenMs).open).toBe(true);
        expect(checkDeployWindows([candidate], nextOpenMs - 1).open).toBe(false);
      }),
      { numRuns: 200 },
    );
  });
});

describe('window validation', () => {
  it.each([
    ['a good window', nightly, null],
    ['text that is not a cron expression', window('nightly', 1), /five/],
    ['seconds', window('0 0 22 * * *', 1), /5 parts/],
    ['an invalid minute', window('61 * * * *', 1), /minute/],
    ['an unknown time zone', window('0 22 * * *', 1, 'Mars/Olympus'), /time zone 'Mars\/Olympus'/],
    ['no duration', window('0 22 * * *', 0), /duration/],
    ['a duration that is not a number', window('0 22 * * *', Number.NaN), /duration/],
  ])('%s', (_, candidate, expected) => {
    if (expected === null) expect(validateWindow(candidate)).toBeNull();
    else expect(validateWindow(candidate)).toMatch(expected);
  });
});

describe('freezes', () => {
  const hours = (count: number) => ({ durationMs: count * 3_600_000, timezone: 'UTC' });
  const friday = Date.parse('2026-12-18T12:00Z');

  it('skips the openings that freezes cover', () => {
    const windows = [
      { allow: '0 9 * * *', ...hours(8) },
      { deny: '0 12 * * 5', ...hours(60) },
      { deny: '0 0 21 12 *', ...hours(10) },
    ];
    expect(checkDeployWindows(windows, friday - 1).open).toBe(true);
    expect(checkDeployWindows(windows, friday)).toEqual({ open: false, nextOpenMs: Date.parse('2026-12-21T10:00Z') });
  });

  it('ends the search in a freeze without end', () => {
    expect(checkDeployWindows([{ deny: '* * * * *', ...hours(1) }], friday)).toMatchObject({
      open: false,
      isLowerBound: true,
    });
  });

  it.each([{}, { allow: '0 0 * * *', deny: '0 0 * * *' }, { deny: '99 0 * * *' }, { deny: '0 0 31 11 *' }])(
    'rejects %j',
    (start) => {
      expect(validateWindow({ ...start, ...hours(1) })).not.toBeNull();
    },
  );
});
