// The options of a clone or move.

import type { RestoreOptions } from '../restore.ts';

export interface CloneOptions extends RestoreOptions {
  readonly id: string;
  /**
   * Takes a regular backup, with hooks, and returns the archive ID. With `move`, the stack stays stopped afterwards,
   * and the archive lacks the volumes and paths in `skipped`.
   */
  readonly backUpSource: (stack: string, move?: string, skipped?: readonly string[]) => Promise<string>;
}
