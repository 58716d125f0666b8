// Finds and repairs the damage in one archive store. An outage is always thrown or returned as a fault, and never
// counts as damage.

import type { Fault } from '../core/fault.ts';
import type { ArchiveStore, StoredManifest } from './archive-store.ts';
import type { ListingFreshness } from './file-cache.ts';

export interface StoreCheckSettings {
  readonly intervalMs: number;
  /** How much each check adds to what the sample may read. */
  readonly budgetBytes: number;
}

/** Where the rolling sample goes on. Small files have their own turn, because each matters more than its size says. */
export interface SamplePosition {
  /** The name of the last manifest, snapshot or index file that was read. */
  readonly metadata: string;
  /** The name of the last blob or pack that was read. */
  readonly data: string;
  /** The unused budget that is being saved up for a large file. */
  readonly savedBytes: number;
  /** The names of the files that the store has failed to return. Each sample tries them again. */
  readonly unreadable: readonly string[];
}

export interface SampleResult {
  readonly position: SamplePosition;
  readonly readBytes: number;
  readonly storedBytes: number;
  /** Why the sample ended early, or why a file is still unreadable. */
  readonly fault: Fault | null;
}

export interface ArchiveDamage {
  readonly id: string;
  /** Null for a group, and if the manifest is unreadable. */
  readonly stack: string | null;
  /** Whether the manifest or its signature is damaged. */
  readonly hasDamagedManifest: boolean;
  /** The digests of the blobs and restic payloads that the store cannot return. */
  readonly lostDigests: readonly string[];
}

export interface StoreInspection {
  /** The IDs of all archives and groups that the store lists. */
  readonly listed: ReadonlySet<string>;
  /** Newest first. */
  readonly damaged: readonly ArchiveDamage[];
  /** The IDs of the archives that the store no longer lists, although this host has not removed them. */
  readonly vanished: readonly string[];
  /** The lost or damaged files of restic repositories that have been found since the last `acknowledge`. */
  readonly newFiles: readonly string[];
  acknowledge(): Promise<void>;
}

export interface StoreHealth {
  readonly settings: StoreCheckSettings;
  /** Whether a backup, copy or read has met damage that no inspection has seen. It does not contact the store. */
  hasNewDamage(): Promise<boolean>;
  /** Reads the next files within the budget, and remembers the damaged ones for `inspect`. */
  readSample(from: SamplePosition | null, signal: AbortSignal): Promise<SampleResult>;
  /** Makes the repairs that need no other store: it rebuilds indexes, and takes damaged packs out of use. */
  mend(signal: AbortSignal, freshness: ListingFreshness): Promise<void>;
  /** Finds every archive that needs a file which is missing, too short or known to be damaged. */
  inspect(signal: AbortSignal): Promise<StoreInspection>;
  /** Copies what the archive has lost from `source`. The caller has checked the signature of `manifest`. */
  repair(damage: ArchiveDamage, manifest: StoredManifest, source: ArchiveStore, signal: AbortSignal): Promise<void>;
}
