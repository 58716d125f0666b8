// What a backup of the controller and a recovery kit hold. Both are JSON, and exist only encrypted outside the process.
import { Fault } from '../fault.ts';
import { parseJson } from '../json.ts';
import type { RequestSnapshot } from '../request/lifecycle.ts';

export const BACKUP_FORMAT = 'windlass-controller-backup';
export const KIT_FORMAT = 'windlass-recovery-kit';
export const CONTENTS_VERSION = 1;

export interface Permissions {
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

export interface SavedFile extends Permissions {
  readonly path: string;
  readonly base64: string;
}

export interface OmittedFile {
  readonly path: string;
  /** Why the file was not saved, worded so that it can follow the path in a sentence. */
  readonly problem: string;
}

export interface SavedFiles {
  readonly files: readonly SavedFile[];
  /** The folders above the files, by path. A file that anyone may read can rely on its folder for protection. */
  readonly folders: Readonly<Record<string, Permissions>>;
  readonly omitted: readonly OmittedFile[];
}

/** Where an installation keeps its files. All paths are absolute. */
export interface Layout {
  /** Null if it has no windlass.yaml. */
  readonly settingsPath: string | null;
  /** The folder that the relative paths in the settings start from. */
  readonly workDir: string;
  readonly stateDir: string;
  readonly overlay: string | null;
}

export type Variables = Readonly<Record<string, string>>;

export interface SavedSetup extends Layout, SavedFiles {
  readonly settingsText: string;
  /** The repository in use, which a flag may have named instead of the settings. */
  readonly source: { readonly url: string; readonly ref: string } | null;
  readonly variables: Variables;
}

/** The rows of a database. `version` is its schema version, so that a newer release can migrate them. */
export interface DatabaseDump {
  readonly version: number;
  readonly tables: Readonly<Record<string, readonly Readonly<Record<string, DumpedValue>>[]>>;
}

export type DumpedValue = string | number | null | { readonly base64: string };

export interface RunningController {
  /** The host and process of the controller. */
  readonly owner: string;
  /** How often the controller lists each archive store, to see whether another controller wants to take over. */
  readonly checkMs: number;
}

export interface ControllerBackup extends SavedSetup {
  readonly format: typeof BACKUP_FORMAT;
  readonly version: number;
  readonly state: DatabaseDump;
  /** Null if the state directory has no vault. */
  readonly vault: DatabaseDump | null;
  /** How the executed requests ended. Absent in the backups of version 0.4.0 and earlier. */
  readonly outcomes?: readonly RequestSnapshot[];
  /** Null if no controller was running. */
  readonly running: RunningController | null;
}

export interface RecoveryKit extends SavedSetup {
  readonly format: typeof KIT_FORMAT;
  readonly version: number;
  /** Names the folder of the backups in each store. */
  readonly controller: string;
  /** The generation of the controller's backups when the kit was written. Each bootstrap starts a higher generation. */
  readonly generation: number;
  readonly madeAtMs: number;
  readonly ageKey: string;
  /** In PEM format. */
  readonly signingKey: string;
  /** The values of the stores' secret references, which may point into the vault that is yet to be restored. */
  readonly secrets: Readonly<Record<string, string>>;
}

/** Throws KIT_INVALID. */
export function parseKit(text: string, path: string): RecoveryKit {
  const kit = parseJson(text) as Partial<RecoveryKit> | null;
  const invalid = (problem: string): Fault => new Fault('KIT_INVALID', `${path} ${problem}`);
  if (kit?.format !== KIT_FORMAT) throw invalid('is an age file, but not a recovery kit');
  if (kit.version !== CONTENTS_VERSION) throw invalid('was written by a newer Windlass; install that version');
  const texts = [kit.ageKey, kit.signingKey, kit.settingsText, kit.stateDir, kit.workDir];
  const isComplete =
    /^[0-9a-f]{32}$/.test(kit.controller ?? '') &&
    texts.every((value) => typeof value === 'string') &&
    Array.isArray(kit.files) &&
    [kit.folders, kit.variables, kit.secrets].every((value) => typeof value === 'object' && value !== null);
  if (!isComplete) throw invalid('is incomplete');
  return kit as RecoveryKit;
}

/**
 * Parses a backup of the controller without checking its shape, so the caller must have verified where the text comes
 * from. Throws ARCHIVE_TOO_NEW.
 */
export function parseBackup(text: string): ControllerBackup {
  const backup = JSON.parse(text) as ControllerBackup;
  if (backup.format !== BACKUP_FORMAT || backup.version !== CONTENTS_VERSION)
    throw new Fault('ARCHIVE_TOO_NEW', "the controller's backup was made by a newer Windlass");
  return backup;
}
