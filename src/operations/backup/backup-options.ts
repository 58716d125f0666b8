// What the caller of a backup can ask for.
import type { ArchiveReason } from '../../core/archive/reason.ts';
import { Fault } from '../../core/fault.ts';
import type { ChosenPart } from '../../state/records/restore-plan.ts';
import type { TransferListeners } from '../transfer-meter.ts';
import type { TurnOptions } from './backup-turn.ts';
import type { BackupSubject } from './recorded-subject.ts';

export interface BackupOptions extends TurnOptions {
  /** Why the archive is taken, if the trigger does not tell. */
  readonly reason?: ArchiveReason | undefined;
  /** Receives the routine steps in place of `note`. */
  readonly onStep?: ((line: string) => void) | undefined;
  readonly onTransfer?: TransferListeners['onTransfer'];
  /** Called when the backup has stopped or paused a running service. */
  readonly onDowntime?: () => void;
  /** Ends the backup with `createDowntimeFault` before it would stop, pause or lock a running service. */
  readonly mustKeepServing?: boolean;
  /** Reads all data, even if it is unchanged since the last backup. */
  readonly isFull?: boolean;
  /**
   * When the caller will give up. The trial replay of a database dump is cut short before that time, and the dump is
   * then archived without proof that it restores.
   */
  readonly untilMs?: number | undefined;
  /** The volume names and paths that the move does not take along. */
  readonly skipped?: readonly string[] | undefined;
  /**
   * Limits a safety archive to the data that a partial restore replaces. Such a backup is cold, because dump jobs and
   * `quiesce` settings would reach other data and other services.
   */
  readonly only?: readonly ChosenPart[] | undefined;
  /** Archives the rest if some mounted data no longer exists, and lists that data as vanished. */
  readonly allowsMissing?: boolean;
  /** Set if the drill or rehearsal of another stack needs the archive. */
  readonly isNeighbour?: boolean;
}

export const runsHooks = ({ obstacle }: BackupSubject, { isNested, isForClient }: BackupOptions): boolean =>
  !isNested && !isForClient && obstacle === undefined;

/** `need` is, for example, "stop db". */
export const createDowntimeFault = (need: string): Fault =>
  new Fault('CANCELLED', `the backup would have to ${need}, which others may be using`, {
    data: { needsDowntime: true },
  });
