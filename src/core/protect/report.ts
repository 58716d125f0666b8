// What `windlass protect` found and proposes, as `-o json` prints it.
import type { MountCoverage } from '../archive/coverage.ts';
import type { DataKind } from './classify.ts';
import type { Hazard } from './rollback-hazards.ts';

export interface PlaceReport {
  /**
   * The name of the volume or folder in the backup settings. For a subfolder that is left out, its path follows that
   * name.
   */
  readonly place: string;
  readonly type: MountCoverage['type'];
  readonly kind: DataKind;
  readonly services: readonly string[];
  /** Null if it could not be measured in time. */
  readonly sizeBytes: number | null;
  /** What a backup does once the proposal is committed. */
  readonly action: 'back-up' | 'dump' | 'leave-out' | 'uncovered';
  /** If this stack leaves the volume or folder out, the other stack that backs it up. */
  readonly owner?: string;
  /** Whether the proposal changes `action`. */
  readonly isNew: boolean;
  readonly reason: string | null;
}

/** All sizes are before compression. */
export interface SpaceEstimate {
  /** What all archives take once retention is full. */
  readonly totalBytes: number;
  /** The part of it that is not in the store yet. */
  readonly remainingBytes: number;
  /** What the next backup adds. */
  readonly nextBytes: number;
}

/**
 * `until-proven` means until a stop has shown that the service saves nothing on exit. `likely` means that the data kept
 * changing during the last backup.
 */
export type StopCondition = 'always' | 'until-proven' | 'likely' | 'if-data-changes';

export interface ExpectedStop {
  /** The condition of the service that is stopped most often. */
  readonly when: StopCondition;
  readonly services: Readonly<Record<string, StopCondition>>;
  /** How long the copy takes while the services are down. Their shutdown and start come on top. */
  readonly copyMs: number;
}

/** What the stack's backups are expected to cost. */
export interface Forecast {
  /** How many archives retention keeps under the schedule. Without `keep`, those of a year. */
  readonly archives: number;
  readonly space: SpaceEstimate;
  readonly usesRestic: boolean;
  /** What all archives would take if restic stored all of the data. */
  readonly totalBytesWithRestic: number;
  /** Null if a backup stops nothing. */
  readonly stop: ExpectedStop | null;
}

export interface StackReport {
  readonly stack: string;
  readonly places: readonly PlaceReport[];
  /** The services that a backup stops or pauses, or may have to. */
  readonly stops: readonly string[];
  /** By service, why a backup stops it although it has `quiesce: auto` and its data may hold still. */
  readonly stopReasons: Readonly<Record<string, string>>;
  /** The side effects that a stop would have, each with its cure. */
  readonly stopWarnings: readonly string[];
  /** The secret and config files that no backup holds, each with its cure. */
  readonly unsealedFiles: readonly string[];
  /** The measured data of one backup, before compression. */
  readonly sizeBytes: number;
  /** The most archives that retention keeps, or null if it keeps all. */
  readonly keptArchives: number | null;
  readonly forecast: Forecast;
  /** The entries of `backup.bulk`, which rehearsals leave out. */
  readonly bulk: readonly string[];
}

export interface StoreRoom {
  readonly freeBytes: number | null;
  /** One backup of every stack, before compression. */
  readonly backupBytes: number;
  /** What the archives that are still to come take, if all data changes between two backups. */
  readonly retainedBytes: number;
  /** What those archives are expected to take, since restic stores only changes. The verdict follows this. */
  readonly expectedBytes: number;
  readonly unmeasuredPlaces: number;
  readonly verdict: 'enough' | 'tight' | 'too-small' | 'unknown';
}

export interface FileChange {
  /** Relative to the checkout's root. That of windlass.yaml is absolute. */
  readonly path: string;
  /** The new values by their dotted keys. For `archives.hostRoots`, only the added entries are listed. */
  readonly settings: Readonly<Record<string, unknown>>;
}

/** A stack without a `test` hook, of which no service can be asked for a page. */
export interface UnaskedStack {
  readonly stack: string;
  /** The services whose healthcheck passes. Without any, a copy shows only that the containers keep running. */
  readonly healthchecks: readonly string[];
}

export interface UpdateGap {
  readonly stack: string;
  /** What makes an automatic rollback of the stack unsafe. */
  readonly hazards: readonly Hazard[];
  readonly message: string;
}

export interface ProtectReport {
  readonly stacks: readonly StackReport[];
  /** The stacks that could not be examined, and whose settings stay as they are. */
  readonly skipped: readonly { readonly stack: string; readonly code: string; readonly message: string }[];
  readonly unasked: readonly UnaskedStack[];
  /** The stacks whose updates are neither rehearsed nor rolled back, even once the proposal is committed. */
  readonly unguarded: readonly UpdateGap[];
  /** The stacks that have `onFailure: rollback` although an update may change their data. */
  readonly unsafeRollbacks: readonly UpdateGap[];
  readonly store: StoreRoom;
  /** Why restic cannot be used on this host, or null. */
  readonly resticProblem: string | null;
  /** The nodes whose helper container cannot run restic, although this host can, with the stacks that have data there. */
  readonly resticObstacles: readonly {
    readonly node: string;
    readonly stacks: readonly string[];
    readonly message: string;
  }[];
  readonly changes: readonly FileChange[];
  /** Proposals that would reduce coverage or retention. They are never written. */
  readonly suggestions: readonly { readonly path: string; readonly message: string }[];
}

export interface FileEdit {
  readonly path: string;
  /** Null for a new file. */
  readonly before: string | null;
  readonly after: string;
}
