// What `windlass protect` found and proposes, as `-o json` prints it.
import type { MountCoverage } from '../archive/coverage.ts';
import type { DataKind } from './classify.ts';

export interface PlaceReport {
  /** Its name in the backup settings. A subfolder that is left out follows the name of its volume or folder. */
  readonly place: string;
  readonly type: MountCoverage['type'];
  readonly kind: DataKind;
  readonly services: readonly string[];
  /** Null if it could not be measured in time. */
  readonly sizeBytes: number | null;
  /** What a backup does once the proposal is committed. */
  readonly action: 'back-up' | 'dump' | 'leave-out' | 'uncovered';
  /** The other stack whose backups hold a place that this one leaves out. */
  readonly owner?: string;
  /** Whether the proposal changes that. */
  readonly isNew: boolean;
  readonly reason: string | null;
}

export interface StackReport {
  readonly stack: string;
  readonly places: readonly PlaceReport[];
  /** The services that a backup stops or pauses. */
  readonly stops: readonly string[];
  /** The measured data of one backup, before compression. */
  readonly sizeBytes: number;
  /** The most archives that retention keeps, or null if it keeps all. */
  readonly keptArchives: number | null;
}

export interface StoreRoom {
  readonly freeBytes: number | null;
  /** One backup of every stack, before compression. */
  readonly backupBytes: number;
  /** What the archives that are still to come take, if all data changes between two backups. */
  readonly retainedBytes: number;
  readonly unmeasuredPlaces: number;
  readonly verdict: 'enough' | 'tight' | 'too-small' | 'unknown';
}

export interface FileChange {
  /** Relative to the checkout's root. That of windlass.yaml is absolute. */
  readonly path: string;
  /** The new values by their dotted keys. Of the roots, only the added ones are listed. */
  readonly settings: Readonly<Record<string, unknown>>;
}

export interface ProtectReport {
  readonly stacks: readonly StackReport[];
  /** The stacks that could not be examined, and whose settings stay as they are. */
  readonly skipped: readonly { readonly stack: string; readonly code: string; readonly message: string }[];
  readonly store: StoreRoom;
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
