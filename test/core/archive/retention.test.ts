import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decideRetention, type RetentionCandidate, type RetentionPolicy } from '../../../src/core/archive/retention.ts';

const DAY = 86_400_000;
const NOW = Date.parse('2026-12-01T12:00:00Z');
const createArchive = (time: string, change: Partial<RetentionCandidate> = {}): RetentionCandidate => ({
  id: time,
  madeAtMs: Date.parse(`${time.length > 10 ? time : `${time}T03:00`}:00Z`),
  purpose: 'backup',
  verifiedAtMs: null,
  ...change,
});
const kept = (
  archives: readonly RetentionCandidate[],
  keep: RetentionPolicy | null,
  pins: Record<string, string> = {},
) =>
  decideRetention({ archives, keep, pins: new Map(Object.entries(pins)), nowMs: NOW })
    .filter((decision) => decision.isKept)
    .map((decision) => decision.id);
const days = (count: number): RetentionCandidate[] =>
  Array.from({ length: count }, (_, index) => createArchive(new Date(NOW - index * DAY).toISOString().slice(0, 10)));

describe('retention', () => {
  it('keeps everything without a policy', () => {
    expect(kept(days(30), null)).toHaveLength(30);
  });

  it('keeps the last N archives', () => {
    expect(kept(days(10), { last: 3 })).toEqual(['2026-12-01', '2026-11-30', '2026-11-29']);
  });

  it('keeps damaged archives without counting them', () => {
    const [newest, ...rest] = days(4);
    const archives = [{ ...newest!, isDamaged: true }, ...rest];
    expect(kept(archives, { last: 1 })).toEqual(['2026-12-01', '2026-11-30']);
    const why = decideRetention({ archives, keep: { daily: 1 }, pins: new Map(), nowMs: NOW })[0]?.why;
    expect(why).toEqual([expect.stringMatching(/^DAMAGED/)]);
  });

  it('expires a damaged archive once intact ones have taken its place', () => {
    const damage = (...places: number[]) =>
      days(3).map((archive, place) => ({ ...archive, isDamaged: places.includes(place) }));
    expect(kept(damage(2), { last: 2 })).toEqual(['2026-12-01', '2026-11-30']);
    expect(kept(damage(0, 1, 2), { last: 1 })).toHaveLength(3);
  });

  it('keeps the newest of each day', () => {
    const archives = [
      createArchive('2026-11-30T01:00'),
      createArchive('2026-11-30T23:00'),
      createArchive('2026-11-29T05:00'),
      createArchive('2026-11-28T05:00'),
    ];
    expect(kept(archives, { daily: 2 })).toEqual(['2026-11-30T23:00', '2026-11-29T05:00']);
  });

  it('keeps the newest of each week, from Monday to Sunday', () => {
    // 2026-11-30 is a Monday.
    const archives = [
      createArchive('2026-11-30'),
      createArchive('2026-11-29'),
      createArchive('2026-11-23'),
      createArchive('2026-11-22'),
    ];
    expect(kept(archives, { weekly: 3 })).toEqual(['2026-11-30', '2026-11-29', '2026-11-22']);
  });

  it('keeps the newest of each month, and skips months without any', () => {
    const archives = [
      createArchive('2026-12-01'),
      createArchive('2026-11-30'),
      createArchive('2026-11-01'),
      createArchive('2026-08-31'),
    ];
    expect(kept(archives, { monthly: 3 })).toEqual(['2026-12-01', '2026-11-30', '2026-08-31']);
  });

  it('keeps the union of all rules', () => {
    expect(kept(days(60), { last: 2, daily: 3, weekly: 2, monthly: 2 })).toEqual([
      '2026-12-01',
      '2026-11-30',
      '2026-11-29',
    ]);
  });

  it('always keeps pinned archives, the last drilled archive and the newest', () => {
    const archives = days(20).map((candidate, index) => ({
      ...candidate,
      verifiedAtMs: index === 9 || index === 15 ? NOW : null,
    }));
    const decisions = decideRetention({
      archives,
      keep: { last: 1 },
      pins: new Map([['2026-11-20', 'request 7']]),
      nowMs: NOW,
    });
    expect(decisions.filter((decision) => decision.isKept).map((decision) => [decision.id, decision.why])).toEqual([
      ['2026-12-01', [expect.stringContaining('last 1'), expect.stringContaining('newest')]],
      ['2026-11-22', [expect.stringContaining('drill')]],
      ['2026-11-20', [expect.stringContaining('request 7')]],
    ]);
    expect(decisions.at(-1)?.why).toEqual([expect.stringContaining('`keep`')]);
  });

  it('keeps safety archives until they expire, without counting them', () => {
    const archives = [
      createArchive('2026-12-01', { purpose: 'safety' }),
      createArchive('2026-11-30'),
      createArchive('2026-11-29'),
      createArchive('2026-11-20', { purpose: 'safety' }),
      createArchive('2026-11-19', { purpose: 'safety' }),
    ];
    expect(kept(archives, { last: 1 }, { '2026-11-19': 'request 8' })).toEqual([
      '2026-12-01',
      '2026-11-30',
      '2026-11-19',
    ]);
  });

  it('returns one decision per archive, regardless of input order', async () => {
    const archive = fc.record({
      id: fc.uuid(),
      madeAtMs: fc.integer({ min: 0, max: NOW }),
      purpose: fc.constantFrom<'backup' | 'safety'>('backup', 'safety'),
      verifiedAtMs: fc.option(fc.integer({ min: 0, max: NOW })),
    });
    const count = fc.integer({ min: 0, max: 4 });
    const keeps = fc.record({ last: count, daily: count, weekly: count, monthly: count });
    await fc.assert(
      fc.property(
        fc.uniqueArray(archive, { selector: (candidate) => candidate.id, maxLength: 30 }),
        keeps,
        (archives, keep) => {
          const decide = (list: readonly RetentionCandidate[]) =>
            decideRetention({ archives: list, keep, pins: new Map(), nowMs: NOW });
          expect(decide(archives)).toEqual(decide([...archives].reverse()));
          expect(decide(archives)).toHaveLength(archives.length);
          const counted = archives.filter((candidate) => candidate.purpose === 'backup');
          const remaining = decide(archives).filter((decision) => decision.isKept);
          if (counted.length > 0) expect(remaining.length).toBeGreaterThan(0);
          expect(
            remaining.filter((decision) => decision.why.some((why) => why.startsWith('daily'))).length,
          ).toBeLessThanOrEqual(keep.daily);
        },
      ),
    );
  });

  it('expires nothing from an incomplete listing that it would keep from the whole', async () => {
    const keep = { last: 2, daily: 5, weekly: 3, monthly: 2 };
    const archives = days(70);
    const whole = kept(archives, keep);
    await fc.assert(
      fc.property(fc.subarray(archives), (listed) => {
        const owed = listed.map(({ id }) => id).filter((id) => whole.includes(id));
        expect(kept(listed, keep)).toEqual(expect.arrayContaining(owed));
      }),
    );
  });

  it('is idempotent', () => {
    const keep = { last: 2, daily: 5, weekly: 3, monthly: 2 };
    const archives = days(100);
    const first = new Set(kept(archives, keep));
    expect(
      kept(
        archives.filter((candidate) => first.has(candidate.id)),
        keep,
      ),
    ).toEqual([...first]);
  });
});
