// Evaluates cron schedules in UTC. However many runs were missed, only one is due.
import { Cron } from 'croner';

const expressions = new Map<string, Cron>();
const MAX_EXPRESSIONS = 1_000;

function parseSchedule(schedule: string): Cron {
  const cached = expressions.get(schedule);
  if (cached !== undefined) return cached;
  const expression = new Cron(schedule.trim(), { timezone: 'UTC', paused: true, mode: '5-part' });
  if (expressions.size >= MAX_EXPRESSIONS) expressions.clear();
  expressions.set(schedule, expression);
  return expression;
}

/** Returns why a schedule is invalid, or null. A schedule that never fires after `atMs` is invalid. */
export function validateSchedule(schedule: string, atMs = 0): string | null {
  try {
    return nextRunMs(schedule, atMs) === null ? 'the schedule never fires' : null;
  } catch (error) {
    return error instanceof Error ? error.message.replace(/^CronPattern: /, '') : String(error);
  }
}

/** Returns the first run after `afterMs`, or null. Throws for a schedule that `validateSchedule` cannot parse. */
export function nextRunMs(schedule: string, afterMs: number): number | null {
  return parseSchedule(schedule).nextRun(new Date(afterMs))?.getTime() ?? null;
}

/**
 * Whether a scheduled time has passed since `lastMs`, which is the last run or else when the schedule was first seen.
 */
export function isDue(schedule: string, lastMs: number, nowMs: number): boolean {
  // Setting the clock back must not postpone the next run.
  const next = nextRunMs(schedule, Math.min(lastMs, nowMs));
  return next !== null && next <= nowMs;
}
