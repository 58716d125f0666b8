// Calls a function at the times of a cron schedule, until the signal aborts.
import { nextRunMs, type ZonedSchedule } from '../../core/status/schedule.ts';
import type { Clock } from '../../ports/clock.ts';

/** Timers ignore a suspended host and a corrected clock, so the time is read again at least this often. */
const CLOCK_CHECK_MS = 60_000;

/** If `tick` returns false, it is called again a minute later. However many times were missed, it is called once. */
export async function watchSchedule(
  clock: Clock,
  { cron, timezone }: ZonedSchedule,
  signal: AbortSignal,
  tick: () => Promise<boolean>,
): Promise<void> {
  const findNextMs = (afterMs: number): number => nextRunMs(cron, afterMs, timezone) ?? Number.POSITIVE_INFINITY;
  let dueMs = findNextMs(clock.nowMs());
  while (!signal.aborted) {
    try {
      await clock.sleep(Math.min(dueMs - clock.nowMs(), CLOCK_CHECK_MS), signal);
    } catch {
      return;
    }
    const nowMs = clock.nowMs();
    // Setting the clock back can bring the next run forward.
    if (nowMs < dueMs) dueMs = Math.min(dueMs, findNextMs(nowMs));
    else dueMs = (await tick()) ? findNextMs(nowMs) : clock.nowMs() + CLOCK_CHECK_MS;
  }
}
