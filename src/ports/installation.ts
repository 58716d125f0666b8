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
  /** It is no omission if nothing is there. */
  readonly isOptional?: true;
}

/** Encrypts and authenticates the controller's backups with its own keys. */
export interface BackupSeal {
  sign(bytes: Uint8Array): string;
  /** The signature of a stack's archive or of the status document does not count, although the key is the same. */
  isAuthentic(bytes: Uint8Array, signature: string): boolean;
  seal(text: string): Promise<Uint8Array>;
  /** Throws ARCHIVE_KEY_WRONG. */
  open(sealed: Uint8Array): Promise<string>;
}

/** The folder of one controller's backups in an archive store. It is a store itself, which the outer one never lists. */
export interface BackupPlace {
  /** Absent for the main store. */
  readonly replica?: string;
  readonly store: ArchiveStore;
  isOffHost(): Promise<boolean>;
}

/** A key of the state, or the prefix of a family if it ends in a slash. */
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
  /** Returns that controller's file, and the top-level keys that differ here. Null if it has recorded nothing. */
  compareWithController(
    owner: string,
  ): { readonly settingsPath: string | null; readonly changed: readonly string[] } | null;
  /** Selects from the environment of this process. */
  readVariables(config: Controller | null): Variables;
  /** Creates the keys if needed. */
  readKeys(): Promise<{ readonly ageKey: string; readonly signingKey: string }>;
  resolveSecret(reference: string): Promise<string>;
  /** Returns a value that changes with the vault and the state, apart from its history, status and caches. */
  markState(ignored: StateKeys): string;
  /** Never includes the ledger. */
  dumpState(omitted: StateKeys): { readonly state: DatabaseDump; readonly vault: DatabaseDump | null };
  /** Returns a value that changes with the files, without reading them. */
  markFiles(roots: readonly FileRoot[]): Promise<string>;
  readFiles(roots: readonly FileRoot[]): Promise<SavedFiles>;
  exists(path: string): Promise<boolean>;
  /** Returns null unless files there would vanish with a container or a reboot. */
  findVolatility(path: string): Promise<Volatility | null>;
  /** Throws PATH_NOT_DURABLE. */
  assertDurable(path: string): Promise<void>;
  /** The main store comes first. The same ID always gives the same objects. */
  openPlaces(controller: string): readonly BackupPlace[];
  /** Encrypts the text, and creates or replaces the file atomically. */
  writeKit(path: string, text: string, lock: KitLock): Promise<void>;
}
