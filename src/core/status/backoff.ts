// Exponential backoff with jitter, so that many failing stacks do not retry at the same moment.
import { isWaiting } from './stored-times.ts';

interface BackoffRange {
  readonly firstMs: number;
  readonly capMs: number;
}

const DEFAULT_BACKOFF: BackoffRange = { firstMs: 1_000, capMs: 5 * 60_000 };
/** The backoff for work that disrupts the stack, such as a backup that stops services. */
export const DISRUPTIVE_BACKOFF: BackoffRange = { firstMs: 60_000, capMs: 60 * 60_000 };
/** The largest deviation in either direction, as a fraction of the delay. */
const JITTER = 0.2;

/** Returns the delay in whole milliseconds. `attempt` counts the failures so far, from 1, and `random` is in [0, 1). */
export function backoffMs(attempt: number, random: number, range = DEFAULT_BACKOFF): number {
  // Nine doublings exceed both caps, and an unbounded exponent would eventually overflow.
  const doublings = Math.min(Math.max(Math.floor(attempt) - 1, 0), 9);
  const delayMs = Math.min(range.firstMs * 2 ** doublings, range.capMs);
  return Math.round(delayMs * (1 + JITTER * (2 * random - 1)));
}

/** Whether the retry that `backoffMs` has put off until `retryAtMs` must still wait. */
export const isBackingOff = (retryAtMs: number, nowMs: number, range = DEFAULT_BACKOFF): boolean =>
  isWaiting(retryAtMs, range.capMs * (1 + JITTER), nowMs);
