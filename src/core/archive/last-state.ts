// Orders a stack's archives by how close each is to the data that the stack last had.

import { compareNewestFirst, getOrderMs, type Ordered } from './order.ts';
import { isChoosable } from './wholeness.ts';

interface ListedArchive extends Ordered {
  readonly id: string;
  readonly stack: string;
  readonly purpose: 'backup' | 'safety';
  readonly vanished?: true;
}

/** Describes the last restore into a stack. `stack` and `madeAtMs` describe the archive that was restored. */
export interface DataOrigin extends Omit<ListedArchive, 'purpose'> {
  readonly restoredAtMs: number;
  /** Takes the place of `restoredAtMs` in the order of archives. Set only after a wrong clock. */
  readonly restoredOrderMs?: number;
}

export const followsRestore = (archive: Ordered, origin: DataOrigin): boolean =>
  getOrderMs(archive) >= (origin.restoredOrderMs ?? origin.restoredAtMs);

/**
 * Sorts the archives so that the one closest to the stack's last data comes first. The backups whose data a restore has
 * discarded come last, however new they are.
 */
export function rankArchives<Entry extends ListedArchive>(
  listed: readonly Entry[],
  stack: string,
  origin: DataOrigin | undefined,
): readonly Entry[] {
  const listBackups = (name: string): readonly Entry[] =>
    listed.filter((entry) => entry.stack === name && isChoosable(entry)).sort(compareNewestFirst);
  const own = listBackups(stack);
  if (!origin) return own;
  const restored = listed.filter(({ id }) => id === origin.id);
  return [
    ...new Set([
      ...own.filter((entry) => followsRestore(entry, origin)),
      ...restored,
      ...listBackups(origin.stack).filter((entry) => getOrderMs(entry) <= getOrderMs(restored[0] ?? origin)),
      ...own,
    ]),
  ];
}
