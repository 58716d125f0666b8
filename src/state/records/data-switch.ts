// The journal of a restore's switch from the live data to the staged data.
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
  /** The globs of the paths that backups leave out. The previous ones are added to the restored data. */
  readonly excluded?: readonly string[];
}

/** A volume or folder that the switch does not replace, because it is another stack's data. */
export interface SparedData {
  readonly live: DataLocation;
  /** The restored data, which is removed unused. */
  readonly staged: DataLocation;
}

export interface DataMove {
  readonly from: DataLocation;
  readonly to: DataLocation;
  /** The index of the move's target. */
  readonly target: number;
  /** `retain` moves data out of a live location. `place` and `keep` move data into one. */
  readonly role: 'retain' | 'place' | 'keep';
  /** Limits a `keep` to the paths that match. It leaves `from` complete, so a rollback has nothing to undo. */
  readonly globs?: readonly string[];
  /** Each state is stored before its work begins. From `clearing` on, the old contents of `to` may be gone. */
  readonly state: 'pending' | 'clearing' | 'renaming' | 'copying' | 'renamed' | 'copied' | 'skipped';
}

/** A container that mounts switched data, or shares a namespace with one that does. */
export interface DataUser {
  readonly id: string;
  readonly name: string;
  readonly project: string;
  /** The state and restart policy to return it to. */
  readonly state: 'running' | 'paused' | 'stopped';
  readonly restart: string;
}

export interface DataSwitch {
  readonly targets: readonly SwitchTarget[];
  /** The stack's data locations after the switch. It lists the data that cannot have its declared name. */
  readonly generation: Generation | null;
  /** The live volumes that the switch creates. */
  readonly created: readonly string[];
  /** The records of the tracked files in the live folders, which describe the previous data. */
  readonly written: Written;
  /** The containers that are still to be brought back, in start order. */
  readonly users: readonly DataUser[];
  readonly moves: readonly DataMove[];
  /** The replaced volumes and folders whose excluded paths the switch cannot reach. They never expire. */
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
