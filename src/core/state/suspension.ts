// Validates the reason and the end of a suspension.
import { parseDuration } from '../spec/duration.ts';
import { UsageError } from '../usage-error.ts';

export const MAX_SUSPEND_REASON_LENGTH = 500;

/** Returns the end time, or 0 for an indefinite suspension. A time without a zone is local time. `name` is for errors. */
export function parseSuspendUntil(name: string, text: string | undefined, nowMs: number): number {
  if (text === undefined) return 0;
  const ms = parseDuration(text);
  const untilMs = ms === null ? (/^\d{4}-\d{2}-\d{2}/.test(text) ? Date.parse(text) : Number.NaN) : nowMs + ms;
  if (Number.isNaN(new Date(untilMs).getTime()))
    throw new UsageError(
      `${name} takes an ISO time such as 2030-01-31T12:00:00Z or a duration such as 2h, not ${text}`,
    );
  if (untilMs <= nowMs) throw new UsageError(`${name} ${text} is in the past`);
  return untilMs;
}
