// Finds the backup that shows a stack at some time in the past.

interface ListedBackup {
  readonly id: string;
  readonly madeAtMs: number;
}

/** Returns the last backup up to that time. A later one may be closer, but would lack what was deleted in between. */
export const findBackupBefore = <Backup extends ListedBackup>(
  backups: readonly Backup[],
  atMs: number,
): Backup | undefined =>
  findClosestBackup(
    backups.filter(({ madeAtMs }) => madeAtMs <= atMs),
    atMs,
  );

export const findClosestBackup = <Backup extends ListedBackup>(
  backups: readonly Backup[],
  atMs: number,
): Backup | undefined => backups.toSorted((a, b) => Math.abs(a.madeAtMs - atMs) - Math.abs(b.madeAtMs - atMs))[0];
