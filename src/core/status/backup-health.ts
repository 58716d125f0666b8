// Decides when a scheduled backup counts as overdue.
import { nextRunMs } from './schedule.ts';

/** Backups run one at a time, and `run --once` starts them only at its next pass. */
const MAX_GRACE_MS = 60 * 60_000;

/**
 * Returns the scheduled time that was missed, or null. `sinceMs` is the last backup, or else when the schedule was first
 * seen. The grace period ends at the following scheduled time or after an hour, plus the time that a backup takes.
 */
export function findMissedBackup(schedule: string, sinceMs: number, durationMs: number, nowMs: number): number | null {
  const dueMs = nextRunMs(schedule, sinceMs);
  if (dueMs === null) return null;
  const graceEndMs = Math.min(nextRunMs(schedule, dueMs) ?? Number.POSITIVE_INFINITY, dueMs + MAX_GRACE_MS);
  return nowMs > graceEndMs + durationMs ? dueMs : null;
}
