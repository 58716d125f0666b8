// The options and stored progress of a clone or move.

import type { CloneRecord } from '../../../state/records/clone.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RestoreOptions } from '../restore.ts';

export interface CloneOptions extends RestoreOptions {
  readonly id: string;
  /**
   * Takes a regular backup, with hooks, and returns the archive ID. With `move`, the stack stays stopped afterwards.
   */
  readonly backUpSource: (stack: string, move?: string) => Promise<string>;
}

export const cloneKey = (id: string): string => `clone/${id}`;

export const getCloneRecord = (deps: Pick<Dependencies, 'store'>, id: string): CloneRecord | null =>
  (deps.store.value(cloneKey(id)) as CloneRecord | undefined) ?? null;
