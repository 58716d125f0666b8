// The stored facts about the controller's own backup, its recovery kit, and the bootstrap that restored it.

import type { RequestSnapshot } from '../../core/request/lifecycle.ts';
import type { Layout, OmittedFile } from '../../core/self-backup/contents.ts';
import type { FailingReplica } from './backup.ts';

/**
 * Identifies the controller's own backups. The first recovery kit creates this record, so a new state directory never
 * writes into the backup folder of a lost one.
 */
export interface SelfBackupRecord extends Pick<Layout, 'settingsPath' | 'workDir'> {
  readonly id: string;
  readonly generation: number;
  /** When a bootstrap on another host took this controller's place. */
  readonly replacedAtMs?: number;
}

/** The last backup in one store. */
export interface BackupCopy {
  /** The ID of the newest backup. Absent until this version has stored one. */
  readonly id?: string;
  /** A digest of the state and the files that the backup holds. Empty if the store has no intact backup. */
  readonly mark: string;
  readonly atMs: number;
  readonly omitted: readonly OmittedFile[];
  readonly failing?: FailingReplica;
  /** Why older backups could not be removed. */
  readonly pruneFailure?: string;
}

export const AGE_KEY_PART = 'the age key';

export interface KitRecord {
  readonly path: string;
  readonly madeAtMs: number;
  /** A keyed digest of each part of the kit, by its name in messages. */
  readonly digests: Readonly<Record<string, string>>;
  /**
   * The age keys to which the kit is encrypted. Absent with a passphrase, and for a kit of version 0.3.0 or earlier.
   */
  readonly recipients?: readonly string[];
}

export interface BootstrapRecord {
  readonly backupAtMs: number;
  /** The digest of the age key in the kit that was used. The backup may be older than the record of that kit. */
  readonly keyDigest?: string;
  /** The state directory on the lost host. */
  readonly formerStateDir: string;
  /** The nodes that have not been compared with the records yet. Null before the first attempt. */
  readonly uncheckedNodes: readonly string[] | null;
  /** The stacks that only a request had created, which git cannot bring back. */
  readonly requestStacks: readonly string[];
  /** How the lost controller's requests ended, until the new ledger has that. */
  readonly outcomes?: readonly RequestSnapshot[];
  /** The stacks that were held after a restore, and that their recovery holds again. */
  readonly heldStacks?: readonly string[];
  /** The names of the images that the lost controller's stacks build. */
  readonly builtImages?: readonly string[];
}
