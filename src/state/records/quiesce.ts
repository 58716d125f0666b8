// The containers that an operation has stopped or paused and must restart.

export interface QuiescedContainer {
  readonly id: string;
  /** With `rejoin`, the container keeps running, and restarts after the one whose namespace it shares. */
  readonly how: 'stop' | 'pause' | 'rejoin';
  /** The container was unhealthy or in a restart loop, so nothing waits for it to recover. */
  readonly wasFailing?: true;
  /** Absent if a backup quiesced the container. */
  readonly by?: 'restart' | 'restore';
  /** Why the last restart failed. Such a record only asks for another try, and nothing waits for it. */
  readonly refusal?: string;
  /**
   * Set if `id` is that of a Swarm service. `pin` is a placement constraint that keeps the service on the node of its
   * data until its tasks are back.
   */
  readonly service?: { readonly name: string; readonly pin?: string; readonly wasStopped?: true };
}

/** The services of a stack that are stopped for the restore of a database in another stack. */
export interface ClientStop {
  /** The restores that keep the services down, each until it ends. */
  readonly restores: readonly string[];
  /** The recovery that keeps them down until it has restored this stack too. */
  readonly recovery?: string;
  /** `restart` is a restart policy that is turned off, because a booting engine would start the container. */
  readonly containers: readonly (QuiescedContainer & { readonly restart?: string })[];
}

/** Identifies the move that stopped a stack. Only that move may restart it. */
export interface MoveMarker {
  readonly move: string;
  /**
   * The start time of each container when the stack was stopped, by container ID. Empty if Docker did not report it.
   */
  readonly starts: Readonly<Record<string, string>>;
}

/** What the stops of backups have shown about a service. Mounts are named by their paths in its containers. */
export interface StopEvidence {
  /** By mount, some of the files that it has saved on exit. No later stop removes an entry. */
  readonly saved: Readonly<Record<string, readonly string[]>>;
  /** The mounts that it had when a stop saved nothing. */
  readonly unchanged: readonly string[];
  /** Set if its data was new at that stop, so that it may not have been in use. A backup after this time stops it again. */
  readonly recheckAtMs?: number;
  /** Its definition's hash if that stop ended in a kill. An update may let it handle its signal, and so ends the proof. */
  readonly killedWith?: string;
  /** When a stop without a kill last gave the proof, and its definition's hash then. Both decide when the proof ends. */
  readonly proven?: { readonly atMs: number; readonly hash: string };
  /** Why its last stop proved nothing. */
  readonly doubt?: string;
}
