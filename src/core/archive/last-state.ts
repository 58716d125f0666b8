// Orders a stack's archives by how close each is to the data that the stack last had.

interface ListedArchive {
  readonly id: string;
  readonly stack: string;
  readonly purpose: 'backup' | 'safety';
  readonly madeAtMs: number;
}

/** Describes the last restore into a stack. `stack` and `madeAtMs` describe the archive that was restored. */
export interface DataOrigin extends Omit<ListedArchive, 'purpose'> {
  readonly restoredAtMs: number;
}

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
    listed
      .filter((entry) => entry.stack === name && entry.purpose === 'backup')
      .sort((a, b) => b.madeAtMs - a.madeAtMs);
  const own = listBackups(stack);
  if (!origin) return own;
  return [
    ...new Set([
      ...own.filter(({ madeAtMs }) => madeAtMs >= origin.restoredAtMs),
      ...listed.filter(({ id }) => id === origin.id),
      ...listBackups(origin.stack).filter(({ madeAtMs }) => madeAtMs <= origin.madeAtMs),
      ...own,
    ]),
  ];
}
