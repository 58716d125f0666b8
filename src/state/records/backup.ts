// The stored schedules, progress and results of backups and their replication.
import type { PayloadRecord } from '../../core/archive/payload.ts';
import type { Schedule } from '../../core/status/schedule.ts';

export interface BackupResult {
  /** The archive ID. */
  readonly archive: string;
  readonly sizeBytes: number;
  readonly payloads: number;
  /** Set if the stack has data that the archive neither holds nor excludes on purpose. */
  readonly partial?: true;
}

/** The latest successful backup of a stack. */
export interface LastBackup extends BackupResult {
  readonly atMs: number;
  readonly durationMs: number;
}

/** A payload of the last backup. It stands for its volume or folder for as long as that has this fingerprint. */
export interface ReusablePayload {
  readonly fingerprint: string;
  /** The version that read the data. Another one may archive or check it differently. */
  readonly windlass: string;
  readonly readAtMs: number;
  readonly stored: Pick<
    PayloadRecord,
    | 'format'
    | 'blob'
    | 'plainDigest'
    | 'plainBytes'
    | 'contentBytes'
    | 'entries'
    | 'root'
    | 'ownerBase'
    | 'way'
    | 'notCaptured'
  >;
}

/** Tracks consecutive failures of a scheduled backup. */
export interface FailingBackup {
  readonly failures: number;
  readonly sinceMs: number;
  /** The earliest time of the next retry. */
  readonly nextMs: number;
  readonly code: string;
  /** The last error message, with secrets redacted. */
  readonly message: string;
}

/** The schedule that a controller last read from git. */
export interface StoredBackupSchedule {
  readonly schedule: Schedule;
  /** When a schedule was first recorded. Runs that would have been due earlier are not caught up. */
  readonly sinceMs: number;
}

export interface GroupBackupProgress {
  readonly group: string;
  readonly sinceMs: number;
  readonly archives: readonly string[];
}

/** Tracks consecutive replication failures. */
export type FailingReplica = FailingBackup;

/** The progress record of a crashed group backup expires after this time. */
export const GROUP_BACKUP_EXPIRY_MS = 86_400_000;
