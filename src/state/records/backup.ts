// The stored schedules, progress and results of backups and their replication.

import type { PayloadRecord } from '../../core/archive/payload.ts';
import type { RetentionPolicy } from '../../core/archive/retention.ts';
import type { ArchiveGap } from '../../core/archive/wholeness.ts';
import type { Schedule } from '../../core/status/schedule.ts';

export interface BackupResult {
  /** The archive ID. */
  readonly archive: string;
  readonly sizeBytes: number;
  readonly payloads: number;
  /** Set if the archive is not whole. */
  readonly partial?: true;
  /** The first gaps of a partial archive, with secrets redacted. */
  readonly gaps?: readonly ArchiveGap[];
}

/** The latest successful backup of a stack. */
export interface LastBackup extends BackupResult {
  readonly atMs: number;
  /** Takes the place of `atMs` in the order of archives and restores. Set only after a wrong clock. */
  readonly orderMs?: number;
  readonly durationMs: number;
  /** The ID of the latest archive for which the backup hooks ran. The backup before an update runs none. */
  readonly lastWithHooks?: string;
  /** The keys of the data that was seen to be still there after the `post_backup` hooks of that archive. */
  readonly outlastsHooks?: readonly string[];
}

/** A payload of the last backup. The next backup may reuse it if the volume or folder still has this fingerprint. */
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

/** The schedule that was last read from git. */
export interface StoredBackupSchedule {
  readonly schedule: Schedule;
  /** When a schedule was first recorded. Runs that would have been due earlier are not caught up. */
  readonly sinceMs: number;
  /** When the schedule was last replaced by another. None of its runs can have been missed before then. */
  readonly changedAtMs?: number;
  /** When the first backup is due ahead of the schedule. Only the status reads this, because it cannot ask git. */
  readonly firstAtMs?: number;
  /** When an operator cancelled a backup. Scheduled backups that were due before this time are skipped. */
  readonly skipsUntilMs?: number;
  /**
   * A commit that has the stack's latest backup settings, and their digest. A change of settings causes no deploy, so the
   * deployed commit may lack them when git stops declaring the stack.
   */
  readonly settings?: { readonly commit: string; readonly digest: string };
  /** Since when git does not declare the stack, which still runs. Its archives from before that time all stay. */
  readonly undeclaredSinceMs?: number;
}

/** What the backup settings in git mean for the deployed version of a stack. Mounts are named as "/data of web". */
export interface BackupNeeds {
  /** The stack has `backup.schedule: never`. */
  readonly isOptedOut: boolean;
  /** Whether it can write data that its settings do not exclude, or its settings name data. */
  readonly hasData: boolean;
  /** The mounts of host folders and external volumes that the stack's settings neither list nor exclude. */
  readonly unlisted: readonly string[];
  /** The mounts of listed host folders that `archives.hostRoots` does not allow, unless a symlink leads there. */
  readonly unallowed: readonly string[];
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

/** The main store's archives that a replica does not get, because this `keep` would prune them. */
export interface ReplicaSkips {
  readonly keep: RetentionPolicy;
  readonly ids: readonly string[];
}

/** The controller's last attempt to prune a replica. */
export interface ReplicaPrune {
  readonly keep: RetentionPolicy;
  readonly atMs: number;
  /** When the last attempt began that covered all stacks. */
  readonly fullAtMs: number;
  readonly failure?: { readonly code: string; readonly message: string };
}

/** Space that retention should have freed, and has not. */
export interface UnfreedSpace {
  readonly sinceMs: number;
  readonly triedAtMs: number;
  readonly reason: string;
  /** Set if a damaged archive stops the prune. It says how to give that archive up. */
  readonly cure?: string;
}

/** The last backup of a stack that stopped a service and then failed. */
export interface FutileStop {
  readonly atMs: number;
  /** Null if the store does not tell its free space. */
  readonly freeBytes: number | null;
  /** The fleet's commit at that time, if it was known. */
  readonly commit: string | null;
  /** Absent if the main store was full. `count` is the number of futile stops in a row at this commit. */
  readonly failure?: { readonly count: number; readonly message: string };
}
