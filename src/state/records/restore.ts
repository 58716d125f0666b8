// The stored progress of a restore.
import type { Generation } from '../../core/render/variant.ts';
import type { Attempt, Hold } from '../../core/state/applied.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { TransferProgress } from '../../core/transfer.ts';
import type { DataMove, DataSwitch, SwitchLock } from './data-switch.ts';
import type { RestorePlan } from './restore-plan.ts';
import type { SafetySource } from './safety-source.ts';

export type RestorePhase =
  | 'begun'
  | 'archived'
  | 'vault'
  | 'staged'
  | 'booted'
  | 'switched'
  | 'deployed'
  | 'done'
  /** The restore is rolling back to the previous data. */
  | 'back'
  | 'failed';

/** The progress of a restore, stored as `restore/<id>`. Any secrets in it are encrypted. */
export interface RestoreRecord {
  readonly id: string;
  readonly plan: RestorePlan;
  readonly phase: RestorePhase;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** Takes the place of `endedAtMs` in the order of archives and restores. Set only after a wrong clock. */
  readonly orderMs?: number;
  readonly before: {
    readonly generation: Generation | null;
    readonly hold: Hold | null;
    /** The Docker volumes that the target's project already had. */
    readonly volumes: readonly string[];
    /** The unfinished deploy that the restore sets aside. A rollback and a partial restore give it back. */
    readonly attempt?: Attempt | null;
    /** The records of git's files in the overlay, which a partial restore changes before its deploy. */
    readonly overlayFiles?: Readonly<Record<string, string>>;
  };
  /**
   * The unfinished rollback whose place this restore takes, with the lock that it had. `remarks` say where its data is
   * kept, for the request's outcome.
   */
  readonly replaces?: { readonly id: string; readonly lock: SwitchLock | null; readonly remarks?: readonly string[] };
  /** The services that do not make the restore fail: its `refusedClients`, and those that were down before a partial one. */
  readonly brokenServices?: readonly string[];
  /** The clients in the restored stack that the switch has stopped, and that the engine refuses to start again. */
  readonly refusedClients?: readonly string[];
  /** Set if the restored stack differs from its archive, as in an image, or could not be compared with it. */
  readonly mayDiffer?: true;
  readonly safetyArchive: string | null;
  /**
   * The data to archive again once the restore is done. Null when the safety archive holds it as it was at the switch.
   */
  readonly safetyDue?: readonly SafetySource[] | null;
  readonly safetyCompletedAtMs?: number;
  /** When the last attempt to complete the safety archive failed. */
  readonly safetyFailedAtMs?: number;
  /** The previous values of the restored vault keys, encrypted for this controller. */
  readonly vaultBefore: string | null;
  /** Says how to get each newer secret that the restored stack does not use, for the request's outcome. */
  readonly secretRemarks?: readonly string[];
  /** The other stacks that use a restored database, and are stopped for the switch. */
  readonly clients?: readonly string[];
  /** Names the clients that could not be stopped or did not come back, for the request's outcome. */
  readonly clientRemarks?: readonly string[];
  /** Set if a post hook of the restore may load or migrate rows, which no client may read before that. */
  readonly mayLoadRows?: true;
  /** The volumes and folders that have been written and verified. */
  readonly staged: readonly string[];
  /** Set while containers may change the staged data. */
  readonly isBooting: boolean;
  /** Set while a container may exist that moves the write-ahead log of this service's staged files. */
  readonly logTool?: { readonly service: string; readonly node: string } | null;
  /** The progress of the data transfer that is running, if any. */
  readonly transfer?: TransferProgress | null;
  /** The mounts that the stack had before the switch, without those whose data is replaced. */
  readonly liveUses?: readonly Use[];
  /**
   * The moves that put the restored data in place of the live data. Absent until they are planned, and if an earlier
   * version mounted the staged volumes instead.
   */
  readonly switch?: DataSwitch;
  /**
   * Whether a service may have run on the restored data. The phase `switched` is stored before any service starts, so a
   * restore that fails in that phase has started unless it is certain that it has not.
   */
  readonly hasStarted?: boolean;
  /**
   * The fingerprints of the restored volumes and folders before anything started on them, by name or path. A rollback
   * drops the fingerprints that no longer match.
   */
  readonly unwritten?: Readonly<Record<string, string>>;
  /** The rollback's moves that set aside the data on which the stack had started. */
  readonly undone?: readonly DataMove[];
  /** The target takes over from a stopped stack. An outage does not roll it back, and a failure keeps what it wrote. */
  readonly isHandover?: true;
  /** `due` until the data that a failed `isHandover` restore wrote is archived. Null if no service had started. */
  readonly rescue?: 'due' | { readonly archive: string } | null;
  /** When an upgrade began to stop the old server. */
  readonly downSinceMs?: number;
  /**
   * The IDs and start times of the old database server's containers, which must not change until its files are
   * replaced.
   */
  readonly stoppedServer?: string;
  /**
   * What the replay of each database has failed at or gone past, by service. It names tables, so it is never published.
   */
  readonly replayOutput?: Readonly<Record<string, readonly string[]>>;
  /** The metadata that could not be restored, such as extended attributes, by the volume or folder that lacks it. */
  readonly notRestored?: Readonly<Record<string, string>>;
  readonly fault: { readonly code: string; readonly message: string } | null;
  /** The status of each step and resource, for display. The keys appear in JSON output and must not change. */
  readonly items: Readonly<Record<string, string>>;
}
