// Validates the reason and the end of a suspension.
import { parseMoment } from '../spec/moment.ts';
import { UsageError } from '../usage-error.ts';

export const MAX_SUSPEND_REASON_LENGTH = 500;

/** A reason may be left out, but one of only spaces is a mistake. `name` is for errors. */
export function parseSuspendReason(name: string, text = ''): string {
  if (text.length > MAX_SUSPEND_REASON_LENGTH)
    throw new UsageError(`${name} takes at most ${MAX_SUSPEND_REASON_LENGTH} characters`);
  if (text !== '' && text.trim() === '') throw new UsageError(`${name} has only spaces; say why, or leave it out`);
  return text.trim();
}

/** Returns the end time, or 0 for an indefinite suspension. A time without a zone is local time. `name` is for errors. */
export function parseSuspendUntil(name: string, text: string | undefined, nowMs: number): number {
  if (text === undefined) return 0;
  const untilMs = parseMoment(name, text, nowMs, 'ahead');
  if (untilMs <= nowMs) throw new UsageError(`${name} ${text} is in the past`);
  return untilMs;
}
