// What the controller knows about the health of one archive store.
import type { SamplePosition } from '../../ports/store-health.ts';

/** The last check of a store that has ended. */
export interface StoreCheck {
  /** How many checks of the store have ended. */
  readonly count: number;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** Why the check or a repair could not be completed. */
  readonly failure: { readonly code: string; readonly message: string; readonly sinceMs: number } | null;
}

export interface StoreSample {
  /** The `count` that the check which read this sample has once it has ended. */
  readonly check: number;
  readonly atMs: number;
  readonly position: SamplePosition;
  readonly readBytes: number;
  readonly storedBytes: number;
  /** Why a file could not be read, although the store answered. Checks fail until a later sample has no such file. */
  readonly readError: string | null;
}

export interface StoreDamage {
  /** The IDs of the archives that the last inspection found damaged. A later one may clear only the marks of these. */
  readonly archives: readonly string[];
  /**
   * Those of `archives` that were found because reading a stack's last backup had failed. Such damage is alerted for
   * each stack whose last backup it affects, and not for the store.
   */
  readonly foundByRead?: readonly string[];
  /** The sequence number of the last event about the store that the alerts of its stacks replace. */
  readonly replacedEventSeq?: number;
  /** The stacks whose next backup may bring lost data back. */
  readonly awaitedStacks: readonly string[];
  /** The files and archives that have been found damaged since the last alert. */
  readonly unannounced: { readonly files: readonly string[]; readonly archives: readonly string[] };
}
