// The options and stored progress of a clone or move.
import type { Hold } from '../../../core/state/applied.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RestorePlan } from '../plan/restore-plan.ts';
import type { RestoreOptions } from '../restore.ts';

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
  /** The state of a move's source stack, for display. */
  readonly source?: { readonly stack: string; readonly state: string };
}

export interface CloneOptions extends RestoreOptions {
  readonly id: string;
  /**
   * Takes a regular backup, with hooks, and returns the archive ID. With `move`, the stack stays stopped afterwards.
   */
  readonly backUpSource: (stack: string, move?: string) => Promise<string>;
}

export const cloneKey = (id: string): string => `clone/${id}`;

export const getCloneRecord = (deps: Pick<Dependencies, 'store'>, id: string): CloneRecord | null =>
  (deps.store.value(cloneKey(id)) as CloneRecord | undefined) ?? null;
