// The stored results of rehearsals.
import type { Rehearsal } from '../../core/status/rehearsal.ts';

export interface StoredRehearsal {
  readonly result: Rehearsal;
  /**
   * Identifies the update, the images and the archives. Null if the result must not be reused for another rehearsal.
   */
  readonly key: string | null;
  /** Whatever else the result depends on for the caller that asked for it. */
  readonly basis?: string;
  /** Set by the gate on a failure that newer archives would not change. */
  readonly isFinal?: true;
  /** Whether such a failure may end once the update's password is set in the live database. */
  readonly awaitsPassword?: boolean;
}

/** An operator's decision to deploy a commit without its rehearsal. */
export interface RehearsalSkip {
  readonly commit: string;
  /** The digest of the version that was deployed at the time. */
  readonly replaces: string;
  readonly by: string;
}
