// Rate-limits drift repair. The first heal is immediate; repeated heals back off, because something is undoing them.
import { backoffMs } from './backoff.ts';

export const HEAL_WINDOW_MS = 60 * 60_000;
/** Drift counts as persistent after this many heals within the window. */
export const PERSISTENT_HEALS = 5;

/** Returns the heals within the window. `heals` and the result are timestamps in milliseconds, oldest first. */
export function recentHeals(heals: readonly number[], nowMs: number): readonly number[] {
  return heals.filter((atMs) => nowMs - atMs < HEAL_WINDOW_MS).slice(-100);
}

/** Returns the earliest time for the next heal, or 0 if it may start immediately. */
export function nextHealMs(heals: readonly number[], nowMs: number): number {
  const recent = recentHeals(heals, nowMs);
  const last = recent.at(-1);
  // No jitter is added: stacks heal independently, and the time should be predictable for the operator.
  return last === undefined ? 0 : last + backoffMs(recent.length, 0.5);
}
