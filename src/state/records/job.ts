// The stored progress and results of the jobs that run outside hooks.
import type { ActionOf } from '../../core/hook/action.ts';
import type { TreeEntry } from '../../core/state/listing.ts';
import type { RunRecord } from '../../core/status/event.ts';

export interface JobResult {
  readonly outcome: 'succeeded' | 'failed' | 'cancelled' | 'interrupted';
  /** Redacted, and without the job's output. */
  readonly message: string;
  readonly exitCode: number | null;
}

/** Stored before the job starts, and until its work is known to have stopped. */
export interface RunningJob {
  readonly run: RunRecord;
  readonly action: ActionOf<'job'>;
  /** The files of git that the job mounts itself, and that its command names. */
  readonly scripts: readonly TreeEntry[];
  readonly attempt: number;
  /** When the attempt times out. */
  readonly deadlineMs: number;
  /** Set once only the cleanup remains. */
  readonly result?: JobResult;
}

export interface FinishedJob extends JobResult {
  readonly trigger: string;
  readonly revision: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
}

/** The stored state of one job. Only the holder of the job's lease writes it. */
export interface JobRecord {
  /** When the last scheduled run started. It counts for all scheduled times up to then. */
  readonly slotMs?: number;
  readonly running?: RunningJob | undefined;
  readonly last?: FinishedJob;
  /** The last failure, until a run succeeds. */
  readonly failing?: { readonly sinceMs: number; readonly message: string } | undefined;
  readonly succeededAtMs?: number;
}

/** What the controller last concluded from git about a job's schedule. */
export interface JobPause {
  readonly reason: 'suspended' | 'undeclared' | null;
  /**
   * Scheduled runs up to this time are skipped, because another instance of the stack or controller may have run them.
   */
  readonly skipsUntilMs: number;
}

export const toJobId = (stack: string, job: string): string => `${stack}/${job}`;
