// The stored schedules, progress and results of drills.
import type { Evidence } from '../../core/ask/evidence.ts';
import type { Schedule } from '../../core/status/schedule.ts';

/**
 * Stored as `drilling/<id>` before a drill, rehearsal or opened backup changes anything, and deleted after its cleanup.
 */
export interface ActiveDrillRecord {
  readonly id: string;
  readonly stack: string;
  readonly startedAtMs: number;
  /** The archives that must be kept until the drill ends. */
  readonly archives: readonly string[];
  /** The Compose projects that the drill may have created, in creation order. */
  readonly names: readonly string[];
  /** The anonymous volumes that the containers of the drill's projects had. */
  readonly volumes?: readonly string[];
  /**
   * The reason for which each archive was protected from retention before the drill, or null if it was not. Only a
   * drill of an earlier version replaced that reason.
   */
  readonly pinsBefore: Readonly<Record<string, string | null>>;
  /** Set for `backups open`, which holds a lease for each of `names` instead of the node's drill lease. */
  readonly isOpened?: true;
  /** Which of the node's drill leases the process holds. Older records have none, and mean the first. */
  readonly lane?: number;
  /** When all data was restored, and the stack under test began to start. */
  readonly restoredAtMs?: number;
}

/** The result of a stack's last drill, stored as `last-drill/<stack>`. */
export interface LastDrill {
  /** The archive ID, or an empty string if no archive was found. */
  readonly archive: string;
  /**
   * `partial` means that the drill passed, but some of the stack's data was not in the archive or not used, or a
   * one-shot failed for no known reason.
   * `inconclusive` means that the data was restored, but the services do not run in isolation. It has a `code` if the
   * cause is unknown.
   */
  readonly outcome: 'verified' | 'partial' | 'inconclusive' | 'failed';
  /** The error code, or an empty string on success. */
  readonly code: string;
  /** The summary or error message, with secrets redacted. */
  readonly message: string;
  /** What the outcome rests on. Absent if the copy did not come up, and in the results of older versions. */
  readonly evidence?: Evidence;
  readonly atMs: number;
  readonly durationMs: number;
}

/** The schedule that was last read from git. */
export interface StoredDrillSchedule {
  readonly schedule: Schedule;
  /** When a schedule was first recorded. Runs that would have been due earlier are not caught up. */
  readonly sinceMs: number;
  /** When the schedule was last replaced by another. None of its runs can have been missed before then. */
  readonly changedAtMs?: number;
  readonly failures: number;
  /** The earliest time of the next retry. */
  readonly nextMs: number;
  /** The time of the first backup that was seen. No drill was possible before it. */
  readonly backedUpAtMs?: number;
  /** When an operator cancelled a drill. Scheduled drills that were due before this time are skipped. */
  readonly skipsUntilMs?: number;
}
