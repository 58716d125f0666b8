// The options of a clone or move.

import type { RestoreOptions } from '../restore.ts';

export interface CloneOptions extends RestoreOptions {
  readonly id: string;
  /**
   * Takes a regular backup, with hooks, and returns the archive ID. With `move`, the stack stays stopped afterwards.
   */
  readonly backUpSource: (stack: string, move?: string) => Promise<string>;
}
