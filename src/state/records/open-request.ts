// What the controller stores about unfinished requests, so that a status can name them without reading git.
import type { TransferProgress } from '../../core/transfer.ts';

/** A signed request that has not started, and may still run. */
export interface OpenRequest {
  readonly id: string;
  /** The stacks that the request would restore. */
  readonly stacks: readonly string[];
  /** The number of approvals that the request lacks. */
  readonly missing: number;
  readonly mayStillSign: readonly string[];
}

export interface RequestTransfer {
  readonly progress: TransferProgress;
  readonly atMs: number;
}
