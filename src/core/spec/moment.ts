// Reads a point in time that is given as an ISO time, or as a duration before or after now.
import { UsageError } from '../usage-error.ts';
import { parseDuration } from './duration.ts';

/** A time of day without a zone is local time. `name` is for errors. */
export function parseMoment(name: string, text: string, nowMs: number, direction: 'ago' | 'ahead'): number {
  const ms = parseDuration(text);
  const [day] = /^\d{4}-\d{2}-\d{2}/.exec(text) ?? [];
  // Date.parse would read 30 February as a day in March.
  if (day !== undefined && new Date(day).getUTCDate() !== Number(day.slice(8)))
    throw new UsageError(`${name} ${text} names a day that does not exist; write the date as YEAR-MONTH-DAY`);
  const written = day === undefined ? Number.NaN : Date.parse(text);
  const atMs = ms === null ? written : direction === 'ago' ? nowMs - ms : nowMs + ms;
  if (Number.isNaN(new Date(atMs).getTime()))
    throw new UsageError(
      `${name} takes an ISO time such as 2030-01-31T12:00:00Z or a duration such as 90m, 2h or 7d, not ${text}`,
    );
  // Docker takes no time before 1970.
  return Math.max(atMs, 0);
}
