// Prunes after every backup of generated histories, and compares what is left with the promises of retention.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { decideRetention, type RetentionCandidate, type RetentionPolicy } from '../../../src/core/archive/retention.ts';

const HOUR_MS = 3600_000;
const DAY_MS = 24 * HOUR_MS;
const START_MS = Date.parse('2026-11-25T00:00:00Z');
const RUNS = { seed: 125, numRuns: 150 };

type Archives = readonly RetentionCandidate[];

const count = fc.nat({ max: 3 });
const policies = fc.record({ last: count, hourly: count, daily: count, weekly: count }, { requiredKeys: [] });

const histories = fc
  .array(
    fc.record({
      gapMs: fc.constantFrom(60_000, 60_000, 60_000, HOUR_MS, 9 * HOUR_MS, 2 * DAY_MS),
      reason: fc.constantFrom('update', 'update', 'update', 'client-update', 'schedule', null),
      isPartial: fc.constantFrom(false, false, true),
    }),
    { minLength: 1, maxLength: 50, size: 'max' },
  )
  .map((steps): Archives => {
    let madeAtMs = START_MS;
    return steps.map(({ gapMs, ...facts }, index) => {
      madeAtMs += gapMs;
      return { id: `archive-${index}`, madeAtMs, purpose: 'backup', verifiedAtMs: null, ...facts };
    });
  });

function prune(archives: Archives, keep: RetentionPolicy | null, nowMs: number): Archives {
  const decisions = decideRetention({ archives, keep, pins: new Map(), nowMs });
  return archives.filter(({ id }) => decisions.some((decision) => decision.id === id && decision.isKept));
}

/** Returns what a store has after the last backup of the history, oldest first. */
function replay(history: Archives, keep: RetentionPolicy | null): Archives {
  let stored: Archives = [];
  for (const archive of history) stored = prune([...stored, archive], keep, archive.madeAtMs);
  return stored;
}

const toIds = (archives: Archives): string[] => archives.map(({ id }) => id);
const toPlain = (archives: Archives): Archives =>
  archives.map((archive) => ({ ...archive, reason: null, isPartial: false }));
const toDay = ({ madeAtMs }: RetentionCandidate): string => new Date(madeAtMs).toISOString().slice(0, 10);

it('keeps the last ten backups before updates and the first of each day for seven days, also of the whole ones', async () => {
  const check = (history: Archives, keep: RetentionPolicy): void => {
    const nowMs = history.at(-1)!.madeAtMs;
    const stored = toIds(replay(history, keep));
    for (const reason of ['update', 'client-update']) {
      const all = history.filter((archive) => archive.reason === reason);
      for (const updates of [all, all.filter(({ isPartial }) => !isPartial)]) {
        const firsts = [...Map.groupBy(updates, toDay).values()].map(([first]) => first!);
        const promised = [...updates.slice(-10), ...firsts].filter(({ madeAtMs }) => nowMs - madeAtMs < 7 * DAY_MS);
        expect(stored).toEqual(expect.arrayContaining(toIds(promised)));
      }
    }
  };
  await fc.assert(fc.property(histories, policies, check), RUNS);
});

it('keeps all that `keep` would without the rules for updates and partial archives', async () => {
  const check = (history: Archives, keep: RetentionPolicy): void => {
    expect(toIds(replay(history, keep))).toEqual(expect.arrayContaining(toIds(replay(toPlain(history), keep))));
  };
  await fc.assert(fc.property(histories, policies, check), RUNS);
});

it('lets no partial archive displace a whole one', async () => {
  const check = (history: Archives, keep: RetentionPolicy): void => {
    const whole = history.filter(({ isPartial }) => !isPartial);
    const expected = prune(replay(whole, keep), keep, history.at(-1)!.madeAtMs);
    expect(toIds(replay(history, keep))).toEqual(expect.arrayContaining(toIds(expected)));
  };
  await fc.assert(fc.property(histories, policies, check), RUNS);
});

it('removes nothing in a second prune, or without `keep`', async () => {
  const check = (history: Archives, keep: RetentionPolicy): void => {
    const stored = replay(history, keep);
    expect(prune(stored, keep, history.at(-1)!.madeAtMs)).toEqual(stored);
    expect(prune(history, null, START_MS + 1_000 * DAY_MS)).toEqual(history);
  };
  await fc.assert(fc.property(histories, policies, check), RUNS);
});

it('leaves the backups before updates to `keep` after seven days', async () => {
  const check = (history: Archives, keep: RetentionPolicy): void => {
    const own = history.filter(({ reason, isPartial }) => reason !== 'client-update' && !isPartial);
    const nowMs = history.at(-1)!.madeAtMs + 7 * DAY_MS;
    expect(toIds(prune(own, keep, nowMs))).toEqual(toIds(prune(toPlain(own), keep, nowMs)));
  };
  await fc.assert(fc.property(histories, policies, check), RUNS);
});

const createSeries = (name: string, length: number, fromMs: number, facts: Partial<RetentionCandidate>): Archives =>
  Array.from({ length }, (_, index) => ({
    id: `${name}-${index}`,
    madeAtMs: fromMs + index * 60_000,
    purpose: 'backup',
    verifiedAtMs: null,
    ...facts,
  }));

it('keeps eleven of the many updates of one day, beside the scheduled backups', () => {
  const scheduled = createSeries('scheduled', 3, START_MS, { reason: 'schedule' });
  const updates = createSeries('update', 30, START_MS + HOUR_MS, { reason: 'update' });
  const expected = [...scheduled.slice(1), updates[0]!, ...updates.slice(20)];
  expect(replay([...scheduled, ...updates], { last: 2 })).toEqual(expected);
});

it('limits the partial archives by `keep` too', () => {
  const whole = createSeries('whole', 3, START_MS, {});
  const partial = createSeries('partial', 5, START_MS + HOUR_MS, { isPartial: true });
  expect(replay([...whole, ...partial], { last: 2 })).toEqual([...whole.slice(1), ...partial.slice(3)]);
});
