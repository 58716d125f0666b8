// Finds the backup that shows a stack at some time in the past.

interface ListedBackup {
  readonly id: string;
  readonly madeAtMs: number;
}

/** A later backup would already lack what was deleted since. */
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
