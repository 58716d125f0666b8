// The archive stores of a controller, and the keys that sign and verify their manifests.

import type { RetentionPolicy } from '../core/archive/retention.ts';
import type { ArchiveStore } from './archive-store.ts';
import type { ArchivedFiles } from './archived-files.ts';
import type { BlobRepository, NodeRepositories, SnapshotCopier } from './blob-repository.ts';
import type { StoreHealth } from './store-health.ts';

/** The keys of an encrypted store. The methods throw ARCHIVE_KEY_WRONG if this controller lacks one. */
export interface StoreEncryption {
  /** Returns null for a store that stays in plaintext, because it had plaintext archives and has no `encrypt`. */
  inspect(): Promise<{
    /** The configured recipients that cannot decrypt the whole store yet. */
    readonly pendingRecipients: readonly string[];
    /** The number of archives that were stored without encryption. */
    readonly plainArchives: number;
  } | null>;
  /** Gives the pending recipients access. Storing an archive does that too. */
  shareKeys(): Promise<void>;
  /** Replaces the key files that are lost or damaged, and returns where that was needed. */
  repairKeys(): Promise<readonly string[]>;
}

/** What `backups accept` does to one store. */
export interface StoreLosses {
  /** Marks the disk that answers now as one of several. Returns false unless the store is a replica in a folder. */
  addDisk(): Promise<boolean>;
  /** Stops waiting for the manifests and restic repositories that are missing, and returns their archives' IDs. */
  giveUpMissing(): Promise<readonly string[]>;
}

/** A secondary store that receives a copy of each archive. */
export interface Replica {
  readonly name: string;
  readonly store: ArchiveStore;
  /** Null for a remote store with `encrypt: false`. Absent for a folder. */
  readonly encryption?: StoreEncryption | null;
  /** Null in a simulation. */
  readonly health: StoreHealth | null;
  /** Absent in a simulation. */
  readonly losses?: StoreLosses;
  /** How many archives of each stack it keeps. Without it, nothing prunes the replica by itself. */
  readonly keep?: RetentionPolicy;
  /** Copies restic snapshots to the replica. Absent without a restic repository. */
  readonly copySnapshots?: SnapshotCopier;
}

export interface ArchiveBackend {
  /** The combined store, which also reads from the restic repository and the replicas. */
  readonly store: ArchiveStore;
  /** The store without the fallback to replicas. It may be absent if there are no replicas. */
  readonly own?: ArchiveStore;
  /** The main store's folder or URL, without credentials. Absent in a simulation. */
  readonly location?: string;
  /** True if the main store is on another machine, so that it uses no local disk space. */
  readonly isRemote?: boolean;
  /** Null if the main store is remote and has `encrypt: false`. Absent for a folder. */
  readonly encryption?: StoreEncryption | null;
  /** The health of the main store. Null in a simulation. */
  readonly health: StoreHealth | null;
  /** Absent in a simulation. */
  readonly losses?: StoreLosses;
  /** The main store's local directory. Absent for a remote store. */
  readonly directory?: string;
  /** Data that is missing from the main store is read from these. */
  readonly replicas?: readonly Replica[];
  /** The restic repository, for stacks that choose to store their payloads there. */
  readonly repository?: BlobRepository | null;
  /**
   * The per-node restic repositories inside the store. They take new backups in the place of `repository`, if that is a
   * folder or is retired.
   */
  readonly nodeRepositories?: NodeRepositories | undefined;
  /** Says why this host cannot run restic, or returns null if it can. */
  findResticProblem(signal: AbortSignal): Promise<string | null>;
  /** Reads single files out of archives. Absent if the payloads are not real tars, as in a simulation. */
  readonly files?: ArchivedFiles;
  /** Returns one line with the controller's public key and the signature. Creates the key on first use. */
  sign(bytes: Uint8Array): string;
  /**
   * Returns the signer's public key. Throws ARCHIVE_UNTRUSTED unless it is the controller's key, a trusted key or one
   * of `extraKeys`.
   */
  check(bytes: Uint8Array, signature: string, extraKeys?: readonly string[]): string;
  /** Writes a complete .bak file, or a .bkg file for a group. It never overwrites an existing file. */
  exportTo(
    id: string,
    path: string,
    signal: AbortSignal,
    onBytes?: (doneBytes: number) => void,
  ): Promise<{ readonly sizeBytes: number }>;
  /** Imports a .bak or .bkg file. Each signature is verified before any blob is stored. */
  importFrom(
    path: string,
    signal: AbortSignal,
    extraKeys?: readonly string[],
    onBytes?: (step: 'reading' | 'storing', doneBytes: number, totalBytes: number | null) => void,
  ): Promise<{ readonly id: string; readonly archives: readonly string[]; readonly sizeBytes: number }>;
  /** The age recipients that archived secrets and encrypted stores are encrypted to, in addition to the controller. */
  readonly recipients: readonly string[];
}
