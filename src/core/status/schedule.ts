// Decides what is due, for jobs, backups, drills and image checks. However many runs were missed, only one is due.
import { Cron } from 'croner';
import { getErrorMessage } from '../fault.ts';
import { DISRUPTIVE_BACKOFF, isBackingOff } from './backoff.ts';
import { isInFuture } from './stored-times.ts';

export interface ZonedSchedule {
  readonly cron: string;
  /** An IANA time zone name. */
  readonly timezone: string;
}

/** A schedule as a document declares it. The default time zone is UTC. */
export type Schedule = string | { readonly cron: string; readonly timezone?: string };

export const toZonedSchedule = (schedule: Schedule): ZonedSchedule =>
  typeof schedule === 'string' ? { cron: schedule, timezone: 'UTC' } : { timezone: 'UTC', ...schedule };

export function formatSchedule(schedule: Schedule): string {
  const { cron, timezone } = toZonedSchedule(schedule);
  return `${cron} ${timezone}`;
}

export const isSameSchedule = (left: Schedule, right: Schedule): boolean =>
  formatSchedule(left) === formatSchedule(right);

interface Expression {
  readonly cron: Cron;
  /**
   * Caches the latest results of `nextRunMs`. No run lies between the `afterMs` and `nextMs` of an entry, so `nextMs`
   * is also the answer for every time in between.
   */
  readonly spans: { readonly afterMs: number; readonly nextMs: number }[];
}

const expressions = new Map<string, Expression>();
const offsetFormats = new Map<string, Intl.DateTimeFormat>();
const DAY_MS = 86_400_000;
/** How late a run may be before it is overdue. It may wait for other work, or for the next `windlass run --once`. */
const MAX_GRACE_MS = 60 * 60_000;
const EVERY_HOUR = /^\S+\s+(?:\*|0-23)(?:\/1)?\s/;
const MAX_SPANS = 16;
const MAX_EXPRESSIONS = 1_000;

/** Expressions are cached, because setting up a time zone is slow and a fleet has few distinct ones. */
export function parseSchedule(schedule: string, timezone: string): Expression {
  const key = `${timezone}\n${schedule}`;
  const cached = expressions.get(key);
  if (cached !== undefined) return cached;
  const expression = { cron: new Cron(schedule, { timezone, paused: true, mode: '5-part' }), spans: [] };
  if (expressions.size >= MAX_EXPRESSIONS) expressions.clear();
  expressions.set(key, expression);
  return expression;
}

/** Returns why a schedule is invalid, or null. A schedule that never fires after `atMs` is invalid. */
export function validateSchedule(schedule: string, atMs = 0): string | null {
  try {
    return nextRunMs(schedule, atMs) === null ? 'the schedule never fires' : null;
  } catch (error) {
    return getErrorMessage(error).replace(/^CronPattern: /, '');
  }
}

/** Returns the first run after `afterMs`, or null. Throws for a schedule that `validateSchedule` cannot parse. */
export function nextRunMs(
  schedule: Schedule,
  afterMs: number,
  timezone = toZonedSchedule(schedule).timezone,
): number | null {
  const text = toZonedSchedule(schedule).cron.trim();
  const { cron, spans } = parseSchedule(text, timezone);
  const known = spans.find((span) => span.afterMs <= afterMs && afterMs < span.nextMs);
  if (known) return known.nextMs;
  const nextMs =
    timezone === 'UTC' ? (cron.nextRun(new Date(afterMs))?.getTime() ?? null) : findLocalRun(text, timezone, afterMs);
  if (nextMs !== null && spans.push({ afterMs, nextMs }) > MAX_SPANS) spans.shift();
  return nextMs;
}

/**
 * Matches the expression against the local clock. A time that daylight saving skips runs when the clock
 * jumps. A time that it repeats runs once, unless the expression names every hour.
 */
function findLocalRun(cron: string, timezone: string, afterMs: number): number | null {
  const listOffsets = (atMs: number) => [readOffsetMs(timezone, atMs - DAY_MS), readOffsetMs(timezone, atMs + DAY_MS)];
  const runs = [...new Set(listOffsets(afterMs))].flatMap((offsetMs) => {
    for (let localMs = nextRunMs(cron, afterMs + offsetMs); localMs !== null; localMs = nextRunMs(cron, localMs)) {
      const shownMs = localMs;
      const candidates = listOffsets(shownMs).map((nearMs) => shownMs - nearMs);
      const real = candidates.filter((atMs) => atMs + readOffsetMs(timezone, atMs) === shownMs);
      const moments = EVERY_HOUR.test(cron) ? real : [real[0] ?? findJump(timezone, Math.min(...candidates), shownMs)];
      const runMs = moments.find((atMs) => atMs > afterMs);
      if (runMs !== undefined) return runMs;
    }
    return [];
  });
  return runs.length === 0 ? null : Math.min(...runs);
}

/** Returns the first minute from `fromMs` on at which the local clock has passed `shownMs`. */
function findJump(timezone: string, fromMs: number, shownMs: number): number {
  let atMs = fromMs;
  while (atMs + readOffsetMs(timezone, atMs) < shownMs) atMs += 60_000;
  return atMs;
}

function readOffsetMs(timeZone: string, atMs: number): number {
  const format = offsetFormats.get(timeZone) ?? new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' });
  offsetFormats.set(timeZone, format);
  const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(format.format(atMs)) ?? [];
  return (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
}

/**
 * Whether waiting for a stored time would stall the schedule, because the clock has been set back since. A step back
 * over a single scheduled time does not, so that a correction of some hours does not repeat a nightly job.
 */
function stallsSchedule(schedule: Schedule, atMs: number, nowMs: number): boolean {
  if (!isInFuture(atMs, nowMs)) return false;
  const secondMs = nextRunMs(schedule, nextRunMs(schedule, nowMs) ?? nowMs);
  return atMs - nowMs >= DAY_MS || (secondMs !== null && secondMs <= atMs);
}

/**
 * Returns the time up to which a schedule is done with: the latest of the stored times that does not stall it. If all
 * of them do, it returns one of those, which makes a run due.
 */
export function findLastMs(schedule: Schedule, storedMs: readonly (number | undefined)[], nowMs: number): number {
  const times = storedMs.filter((atMs): atMs is number => Boolean(atMs));
  const usable = times.filter((atMs) => !stallsSchedule(schedule, atMs, nowMs));
  return Math.max(0, ...(usable.length > 0 ? usable : times));
}

/**
 * Whether a scheduled time has passed since `lastMs`, which is the last run or else when the schedule was first seen.
 */
export function isDue(schedule: Schedule, lastMs: number, nowMs: number): boolean {
  // Nothing tells how long ago the last run really was. The next one replaces the wrong time.
  if (stallsSchedule(schedule, lastMs, nowMs)) return true;
  const next = nextRunMs(schedule, lastMs);
  return next !== null && next <= nowMs;
}

export interface ScheduleProgress {
  /**
   * The scheduled times up to this one are done with. It is the time of the last run, or else when the schedule was
   * first seen.
   */
  readonly lastMs: number;
  /** How long the last run took. */
  readonly durationMs: number;
  /** After a failure, the earliest time of the next attempt. */
  readonly retryAtMs?: number;
  /** A scheduled run up to this time can still be due, but was not missed: it was tried, or was not possible yet. */
  readonly triedAtMs?: number;
  /** Whether the due run has begun, or waits for work that is expected to come first. */
  readonly isUnderWay: () => boolean;
}

export interface ScheduleVerdict {
  readonly isDue: boolean;
  /** The scheduled time that was missed, or null. */
  readonly overdueSinceMs: number | null;
}

/** The one rule that says whether a backup, a drill or a job is due, and whether it is overdue. */
export function judgeSchedule(schedule: Schedule, nowMs: number, progress: ScheduleProgress): ScheduleVerdict {
  const { lastMs, durationMs, retryAtMs = 0, triedAtMs = 0, isUnderWay } = progress;
  const missedMs = findMissedRun(schedule, findLastMs(schedule, [lastMs, triedAtMs], nowMs), durationMs, nowMs);
  return {
    isDue: isDue(schedule, lastMs, nowMs) && !isBackingOff(retryAtMs, nowMs, DISRUPTIVE_BACKOFF),
    overdueSinceMs: missedMs === null || isUnderWay() ? null : missedMs,
  };
}

/**
 * Returns the scheduled time that is overdue, or null. The grace period ends at the following scheduled time or after an
 * hour, plus the time that a run takes.
 */
function findMissedRun(schedule: Schedule, lastMs: number, durationMs: number, nowMs: number): number | null {
  const dueMs = nextRunMs(schedule, lastMs);
  if (dueMs === null) return null;
  const graceEndMs = Math.min(nextRunMs(schedule, dueMs) ?? Number.POSITIVE_INFINITY, dueMs + MAX_GRACE_MS);
  return nowMs > graceEndMs + durationMs ? dueMs : null;
}

export interface ScheduleStatus {
  /** The cron expression, or null if no schedule is recorded. */
  readonly schedule: string | null;
  /** Absent for UTC. */
  readonly timezone?: string;
  readonly nextMs: number | null;
}

export function describeSchedule(schedule: Schedule | undefined, nowMs: number): ScheduleStatus {
  if (schedule === undefined) return { schedule: null, nextMs: null };
  const { cron, timezone } = toZonedSchedule(schedule);
  return { schedule: cron, ...(timezone !== 'UTC' && { timezone }), nextMs: nextRunMs(schedule, nowMs) };
}
