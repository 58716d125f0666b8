// Evaluates cron schedules, by default in UTC. However many runs were missed, only one is due.
import { Cron } from 'croner';
import { getErrorMessage } from '../fault.ts';

export interface ZonedSchedule {
  readonly cron: string;
  /** An IANA time zone name. */
  readonly timezone: string;
}

interface Expression {
  readonly cron: Cron;
  /** The latest results. No run lies between the two times of each, so `nextMs` also answers every time in between. */
  readonly spans: { readonly afterMs: number; readonly nextMs: number }[];
}

const expressions = new Map<string, Expression>();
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
export function nextRunMs(schedule: string, afterMs: number, timezone = 'UTC'): number | null {
  const { cron, spans } = parseSchedule(schedule.trim(), timezone);
  const known = spans.find((span) => span.afterMs <= afterMs && afterMs < span.nextMs);
  if (known) return known.nextMs;
  const nextMs = cron.nextRun(new Date(afterMs))?.getTime() ?? null;
  // A zone with daylight saving time repeats an hour, in which the rule of the spans may not hold.
  if (nextMs !== null && timezone === 'UTC' && spans.push({ afterMs, nextMs }) > MAX_SPANS) spans.shift();
  return nextMs;
}

/**
 * Whether a scheduled time has passed since `lastMs`, which is the last run or else when the schedule was first seen.
 */
export function isDue(schedule: string, lastMs: number, nowMs: number): boolean {
  // Setting the clock back must not postpone the next run.
  const next = nextRunMs(schedule, Math.min(lastMs, nowMs));
  return next !== null && next <= nowMs;
}
