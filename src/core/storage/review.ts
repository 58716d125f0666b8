// What a look at the storage that a change affects has found.
import type { Finding } from './compare-storage.ts';
import type { Location } from './location.ts';
import type { LeftBehind, RecordedUse } from './record.ts';
import type { Use } from './uses.ts';

export interface Contents {
  /** A folder is `empty` if git can reproduce all that it holds, and a volume if it holds only mount points. */
  readonly state: 'filled' | 'empty' | 'missing' | 'unreadable';
  /** Some of the files in a folder that are not from git. */
  readonly files: readonly string[];
  /** Why it is unreadable. */
  readonly problem?: string;
}

export interface DataFinding extends Finding {
  readonly contents: Contents;
}

export interface DeployReview {
  /** All known mounts of the stack's services before the deploy. */
  readonly uses: readonly RecordedUse[];
  /** The mounts after the deploy. */
  readonly after: readonly Use[];
  /** The mounts whose storage the deploy affects, including those whose storage is empty. */
  readonly findings: readonly DataFinding[];
}

export interface StorageReview extends DeployReview {
  /** The findings whose locations hold data. */
  readonly leftBehind: readonly LeftBehind[];
  /** The data that has a copy where its service will look for it. It is not among the findings. */
  readonly copied: readonly Location[];
  /** Says why the confirmation of a copy failed. */
  readonly doubts: readonly string[];
  /** Whether the copies were confirmed. A plan only expects them to be complete. */
  readonly isConfirmed: boolean;
}
