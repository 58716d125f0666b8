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
}
