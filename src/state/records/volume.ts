// Data that no stack uses any more and that is still kept.

export interface OrphanedVolume {
  readonly volume: string;
  readonly stack: string;
  readonly sinceMs: number;
  /** For a Swarm stack, the host names of the nodes whose tasks used it last, or that may have if it had no tasks. */
  readonly swarmNodes?: readonly string[];
}

/** A volume or folder that a restore replaced and that is kept for a grace period. */
export interface RetainedData {
  readonly kind: 'volume' | 'folder';
  /** The Docker volume name or the absolute path of the folder. */
  readonly name: string;
  readonly stack: string;
  /** The node that holds a volume of a Swarm stack. */
  readonly node?: string;
  readonly restore: string;
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Set if this is the restored data of a failed restore, on which the stack had already started. */
  readonly isUndone?: true;
  /** Undone data expires only if this is set: it has no writes of its own, or someone has acknowledged them. */
  readonly isReleased?: true;
}
