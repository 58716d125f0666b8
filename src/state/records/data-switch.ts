// The journal of a restore's switch. A restore first unpacks the archive into a staging location. The switch then moves
// the live data aside, and moves the staged data into its place.
import type { Generation } from '../../core/render/variant.ts';
import type { DataLocation } from '../../ports/data-mover.ts';
import type { Written } from '../../ports/files.ts';
import type { NewVolume } from '../../ports/payloads.ts';

export interface SwitchTarget {
  /** The declared location, which gets the restored data. It may not exist yet. */
  readonly live: DataLocation;
  /** Holds the restored and verified data until the switch. */
  readonly staged: DataLocation;
  /** An unused location that receives the previous contents of `live`. */
  readonly retained: DataLocation;
  /** Defines `live` if it is a volume that does not exist. */
  readonly create?: NewVolume;
  /** Paths below a live folder that the restore does not replace. They are moved into the restored folder. */
  readonly keeps?: readonly string[];
  /**
   * The globs of the paths that backups leave out. The archive lacks the matching files, so the switch adds them to the
   * restored data from the previous contents of `live`.
   */
  readonly excluded?: readonly string[];
}

/** Staged data that the switch does not use, because the live data stays or gets the data of another key. */
export interface SparedData {
  readonly live: DataLocation;
  /** The restored data, which is removed unused. */
  readonly staged: DataLocation;
}

export interface DataMove {
  readonly from: DataLocation;
  readonly to: DataLocation;
  /** The index in `DataSwitch.targets` of the target that this move belongs to, or -1 outside the switch. */
  readonly target: number;
  /** `retain` moves data out of a live location. `place` and `keep` move data into one. */
  readonly role: 'retain' | 'place' | 'keep';
  /** Limits a `keep` move to the matching paths. Such a move leaves `from` complete, so a rollback need not undo it. */
  readonly globs?: readonly string[];
  /** Each state is stored before its work begins. From `clearing` on, the old contents of `to` may be gone. */
  readonly state: 'pending' | 'clearing' | 'renaming' | 'copying' | 'renamed' | 'copied' | 'skipped';
}

/** A container that mounts switched data, or shares a namespace with one that does. */
export interface DataUser {
  readonly id: string;
  readonly name: string;
  readonly project: string;
  /** The state and restart policy that the container gets back after the switch. */
  readonly state: 'running' | 'paused' | 'stopped';
  readonly restart: string;
}

export interface DataSwitch {
  readonly targets: readonly SwitchTarget[];
  /**
   * Says where the stack's volumes and folders are after the switch, for each one that cannot have the name or path
   * that the Compose file declares. Null if all are where they are declared.
   */
  readonly generation: Generation | null;
  /** The live volumes that the switch creates. */
  readonly created: readonly string[];
  /** The records of the git-tracked files in the live folders before the switch. A rollback puts the records back. */
  readonly written: Written;
  /** The containers that have yet to get back the state they had before the switch, in start order. */
  readonly users: readonly DataUser[];
  readonly moves: readonly DataMove[];
  /**
   * The replaced volumes and folders that hold paths which backups leave out, and from which the switch cannot carry
   * those paths over. The paths exist nowhere else, so these volumes and folders are kept until the user removes them.
   */
  readonly unkept?: readonly string[];
  readonly spared?: readonly SparedData[];
  /** The moves of the rollback, once it has begun. */
  readonly undo?: readonly DataMove[];
  /** Set once the live locations hold their previous data again. */
  readonly isUndone?: true;
}

/** Keeps other operations away from data that a restore is switching, also after a crash. */
export interface SwitchLock {
  readonly restore: string;
  /** The restored stack. */
  readonly stack: string;
  /** The other stacks that use the data. Nothing can acquire their leases. */
  readonly dependents: readonly string[];
  /** The volume names and absolute paths that may hold partial data. Empty once all moves are complete. */
  readonly locations: readonly string[];
}
