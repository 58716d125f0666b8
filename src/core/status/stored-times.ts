// Compares stored times with the clock. The clock may have been set back since a time was stored, and work that simply
// waited for such a time would stop until the clock reaches it again.

/** Clocks differ and are corrected by small amounts all the time, so a time may be this far ahead without being wrong. */
export const CLOCK_TOLERANCE_MS = 5 * 60_000;

/** Whether something that has already happened is dated in the future. The clock was wrong then, or it is wrong now. */
export const isInFuture = (atMs: number, nowMs: number): boolean => atMs > nowMs + CLOCK_TOLERANCE_MS;

/** Whether work that is repeated at an interval is due again. */
export const hasElapsed = (sinceMs: number, intervalMs: number, nowMs: number): boolean =>
  nowMs - sinceMs >= intervalMs || sinceMs - nowMs >= Math.min(intervalMs, CLOCK_TOLERANCE_MS);

/** Whether a wait goes on. It does not if its end is further away than `longestMs`, the most that it could ever take. */
export const isWaiting = (untilMs: number, longestMs: number, nowMs: number): boolean =>
  nowMs < untilMs && untilMs <= nowMs + longestMs;
