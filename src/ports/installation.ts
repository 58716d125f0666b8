// What the controller needs of its own host in order to check its settings and back itself up.

import type { DatabaseDump, Layout, SavedFiles, Variables } from '../core/self-backup/contents.ts';
import type { Controller } from '../core/spec/kinds/controller.ts';
import type { Volatility } from '../core/volatility.ts';
import type { ArchiveStore } from './archive-store.ts';

/** A file, or a folder with all its files. */
export interface FileRoot {
  readonly path: string;
  /** Links may lead only into these folders, because a container may have made them. Default: anywhere. */
  readonly within?: readonly string[];
  /** If the path does not exist, it is not reported as missing from the backup. */
  readonly isOptional?: true;
}

/** Encrypts and authenticates the controller's backups with its own keys. */
export interface BackupSeal {
  sign(bytes: Uint8Array): string;
  /**
   * Verifies the signature of a controller backup. A signature for a stack's archive or for the status document is
   * rejected, although the key is the same.
   */
  isAuthentic(bytes: Uint8Array, signature: string): boolean;
  seal(text: string): Promise<Uint8Array>;
  /** Decrypts a backup. Throws ARCHIVE_KEY_WRONG if it was encrypted to another key. */
  open(sealed: Uint8Array): Promise<string>;
}

/** Tells a controller on another host that a store is worth listing again. */
export interface ChangeSignal {
  /** Takes one request. The value differs after a manifest was added and `send` was called. */
  read(): Promise<string>;
  send(): Promise<void>;
}

/** The folder of one controller's backups in an archive store. It is a store itself, which the outer one never lists. */
export interface BackupPlace {
  /** Absent for the main store. */
  readonly replica?: string;
  readonly store: ArchiveStore;
  /** Null for a folder, which costs nothing to list. */
  readonly changes: ChangeSignal | null;
  isOffHost(): Promise<boolean>;
}

/** Keys of the state database. An entry that ends in a slash selects all keys with that prefix. */
export type StateKeys = readonly string[];

export type KitLock = { readonly passphrase: string } | { readonly recipients: readonly string[] };

export interface Installation {
  readonly layout: Layout;
  /** The files in the state directory and the home folder that hold keys. They need not exist. */
  readonly keyFiles: readonly string[];
  readonly seal: BackupSeal;
  /** Reads windlass.yaml again. While it is invalid, the result is the last valid one. */
  readSettings(): Promise<{ readonly text: string; readonly config: Controller | null }>;
  /** Records that a controller starts with these settings, so that commands find them. */
  recordController(owner: string, listen: string | null): void;
  /**
   * Compares this process's settings with those that the controller `owner` recorded at its start. Returns the path of
   * its windlass.yaml and the top-level keys that differ, or null if it has recorded nothing.
   */
  compareWithController(
    owner: string,
  ): { readonly settingsPath: string | null; readonly changed: readonly string[] } | null;
  /** When the files of this program were put on the disk. */
  readInstalledAtMs(): number;
  /** Returns the environment variables of this process that a backup of the controller must include. */
  readVariables(config: Controller | null): Variables;
  /** Returns the controller's age key and signing key, and creates them if needed. */
  readKeys(): Promise<{ readonly ageKey: string; readonly signingKey: string }>;
  resolveSecret(reference: string): Promise<string>;
  /** Returns a value that changes with the vault and the state, apart from its history, status and caches. */
  markState(ignored: StateKeys): string;
  /** Dumps the state database, without the `omitted` keys, and the vault. It never includes the ledger. */
  dumpState(omitted: StateKeys): { readonly state: DatabaseDump; readonly vault: DatabaseDump | null };
  /** Returns a value that changes with the files, without reading them. */
  markFiles(roots: readonly FileRoot[]): Promise<string>;
  readFiles(roots: readonly FileRoot[]): Promise<SavedFiles>;
  exists(path: string): Promise<boolean>;
  /** Tells why files at the path would vanish with a container or a reboot, or returns null if they would not. */
  findVolatility(path: string): Promise<Volatility | null>;
  /** Throws PATH_NOT_DURABLE if files at the path would vanish with a container or a reboot. */
  assertDurable(path: string): Promise<void>;
  /**
   * Opens the folder of a controller's backups in each store, the main store first. The same controller ID always gives
   * the same objects.
   */
  openPlaces(controller: string): readonly BackupPlace[];
  /** Encrypts the text, and creates or replaces the file atomically. */
  writeKit(path: string, text: string, lock: KitLock): Promise<void>;
}
