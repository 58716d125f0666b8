// Tracks changes to a stack's automatic retention, so that one commit cannot delete its archives without notice.
import { nextRunMs } from '../status/schedule.ts';
import { getOrderMs, placeAfter } from './order.ts';
import { type FormerRetention, KEEP_COUNTS, type RetentionPolicy } from './retention.ts';

export const GRACE_PERIOD_MS = 7 * 86_400_000;
/** How many runs of two schedules are compared. */
const COMPARED_RUNS = 100;

/** A stack's backup schedule and `keep` policy. Old archives are removed automatically only if both are set. */
export interface AutomaticRetention {
  readonly schedule: string;
  readonly keep: RetentionPolicy;
}

export interface RetentionHistory {
  readonly current: AutomaticRetention | null;
  readonly former: readonly FormerRetention[];
}

/**
 * Returns the history after a change to `next`. An unknown history counts as having kept everything. The last argument
 * keeps a wrong clock from ending a grace period, and from leaving existing archives out of a new one.
 */
export function changeRetention(
  history: RetentionHistory | null,
  next: AutomaticRetention | null,
  nowMs: number,
  { earliestNowMs = nowMs, highestOrderMs = 0 } = {},
): RetentionHistory & { readonly isTighter: boolean } {
  const previous = history?.current ?? null;
  const isTighter = next !== null && (previous === null || keepsLess(previous, next, nowMs));
  const former = (history?.former ?? []).filter(({ untilMs }) => untilMs > earliestNowMs);
  const endedAtMs = getOrderMs(placeAfter(highestOrderMs, nowMs));
  if (isTighter) former.push({ keep: previous?.keep ?? null, endedAtMs, untilMs: nowMs + GRACE_PERIOD_MS });
  return { current: next, former, isTighter };
}

function keepsLess(previous: AutomaticRetention, next: AutomaticRetention, nowMs: number): boolean {
  if (KEEP_COUNTS.some((name) => (next.keep[name] ?? 0) < (previous.keep[name] ?? 0))) return true;
  if (previous.schedule === next.schedule) return false;
  // More frequent backups push the existing ones out sooner.
  const [before, after] = [measureGaps(previous.schedule, nowMs), measureGaps(next.schedule, nowMs)];
  return after.shortestMs < before.shortestMs || after.totalMs < before.totalMs;
}

function measureGaps(schedule: string, nowMs: number): { readonly shortestMs: number; readonly totalMs: number } {
  const gaps: number[] = [];
  let runMs = nextRunMs(schedule, nowMs);
  while (runMs !== null && gaps.length < COMPARED_RUNS) {
    const followingMs = nextRunMs(schedule, runMs);
    gaps.push((followingMs ?? Number.POSITIVE_INFINITY) - runMs);
    runMs = followingMs;
  }
  return { shortestMs: Math.min(...gaps), totalMs: gaps.reduce((sum, gap) => sum + gap, 0) };
}
