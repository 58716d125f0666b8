// Tracks the jumps of the clock. Nothing on the host can tell whether the time before a jump or the time after it is
// right, and a long downtime looks like a jump too. So for a week, data is deleted only if it has expired by both.
import { isInFuture } from './stored-times.ts';

const DAY_MS = 86_400_000;
/** How long the clock must run after a jump before the new time is believed. */
const DOUBT_MS = 7 * DAY_MS;
/** A controller that runs all the time reads the clock every minute, so a longer gap is a jump. */
const MAX_WATCHED_GAP_MS = 3600_000;
/** Between two processes, a gap of up to a long weekend counts as time that has really passed. */
const MAX_UNWATCHED_GAP_MS = 4 * DAY_MS;
const MAX_JUMPS = 16;

export interface ClockJump {
  readonly fromMs: number;
  readonly toMs: number;
  /** How long the clock has run since, without further jumps. */
  readonly elapsedMs: number;
}

export interface WatchedClock {
  readonly seenAtMs: number;
  /** The jumps that are still in doubt, oldest first. */
  readonly jumps: readonly ClockJump[];
  /** The process that reads the clock all the time, if there is one. */
  readonly watcher: string | null;
}

/** Returns the record after the process `reader` has read the clock. */
export function observeClock(last: WatchedClock, nowMs: number, reader: string): WatchedClock {
  const gapMs = nowMs - last.seenAtMs;
  const maxGapMs = last.watcher === reader ? MAX_WATCHED_GAP_MS : MAX_UNWATCHED_GAP_MS;
  const hasJumped = gapMs > maxGapMs || isInFuture(last.seenAtMs, nowMs);
  // A jump forward counts as up to a day, or the doubts of a controller that runs once a week would never end.
  const passedMs = Math.max(0, hasJumped ? Math.min(gapMs, DAY_MS) : gapMs);
  const jumps = last.jumps
    .map((jump) => ({ ...jump, elapsedMs: jump.elapsedMs + passedMs }))
    .filter(({ elapsedMs }) => elapsedMs < DOUBT_MS);
  if (hasJumped && jumps.length < MAX_JUMPS) jumps.push({ fromMs: last.seenAtMs, toMs: nowMs, elapsedMs: 0 });
  return { ...last, seenAtMs: nowMs, jumps };
}

/** Lists what the time would be now without each of the jumps. */
export const listOtherTimes = ({ jumps }: WatchedClock): readonly number[] =>
  jumps.map(({ fromMs, elapsedMs }) => fromMs + elapsedMs);
