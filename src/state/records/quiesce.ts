// The containers that an operation has stopped or paused and must restart.

export interface QuiescedContainer {
  readonly id: string;
  readonly how: 'stop' | 'pause';
  /** Absent if a backup quiesced the container. */
  readonly by?: 'restart';
}
/** Identifies the move that stopped a stack. Only that move may restart it. */
export interface MoveMarker {
  readonly move: string;
  /**
   * The start time of each container when the stack was stopped, by container ID. Empty if Docker did not report it.
   */
  readonly starts: Readonly<Record<string, string>>;
}
