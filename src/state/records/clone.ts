// The stored plan and progress of a clone or move.

import type { Hold } from '../../core/state/applied.ts';
import type { RestorePlan, RestoreRequest } from './restore-plan.ts';

/** The plan is stored and hashed, so its properties must not change. It contains no secrets. */
export interface ClonePlan {
  readonly operation: 'clone' | 'move';
  readonly stack: string;
  readonly target: string;
  /** Null means that the live stack is backed up as part of the operation. */
  readonly archive: string | null;
  readonly secrets: 'copy' | 'mint';
  readonly overrides: Omit<RestoreRequest, 'stack' | 'target' | 'archive' | 'secrets' | 'safety' | 'then'>;
  /** The data that a move leaves behind on purpose. Absent if the request names none. */
  readonly leave?: readonly string[];
  /** The digest of the deployed source stack, or null if it is not deployed. */
  readonly live: string | null;
  /** Null until there is an archive to plan from. */
  readonly restore: RestorePlan | null;
  /** The plan's description for display. It is excluded from the digest. */
  readonly lines: readonly string[];
}

/** The progress of a clone or move, stored as `clone/<id>`. */
export interface CloneRecord {
  readonly id: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** When the backup started, or null if it has not. */
  readonly backupAtMs: number | null;
  readonly archive: string | null;
  readonly restore: RestorePlan | null;
  readonly phases: readonly string[];
  /** The hold that the source had before the move. */
  readonly holdBefore?: Hold | null;
  /** When the target of a move became ready. The source is never restarted after this point. */
  readonly switchedAtMs?: number;
  /** Why the move failed. Once this is set, a resumed move only restarts the source. */
  readonly failed?: { readonly code: string; readonly message: string };
  /** All holds of the source before a move to another node. They follow the stack. */
  readonly holds?: readonly Hold[];
  /** The restart policies that the move turned off, by container ID. */
  readonly restartPolicies?: Readonly<Record<string, string>>;
  /** When the source could no longer start by itself. The archive is final, and the target may start, from then on. */
  readonly fencedAtMs?: number;
  /** Set once the target has the source's holds, schedules and secrets. */
  readonly hasFollowed?: boolean;
  /** After a failure, the restore that gives the source the data that the target wrote. */
  readonly returnRestore?: RestorePlan;
  /** What became of the data that the target of a failed move wrote, for display. Null if it wrote nothing. */
  readonly returned?: string | null;
  /** Set once a failed move has restarted its source. */
  readonly isUndone?: boolean;
  /** The state of a move's source stack, for display. */
  readonly source?: { readonly stack: string; readonly state: string };
}
