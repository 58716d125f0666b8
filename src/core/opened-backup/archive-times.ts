// Finds the backup that shows a stack at some time in the past.
import { parseMoment } from '../spec/moment.ts';

interface ListedBackup {
  readonly id: string;
  readonly madeAtMs: number;
}

/**
 * Returns the last instant that the value of `--at` covers. Windlass prints a backup's time cut off after the minute or
 * the second, so that time would otherwise select the backup before it.
 */
export function parseBackupTime(text: string, nowMs: number): number {
  const atMs = parseMoment('--at', text, nowMs, 'ago');
  const [time, seconds, fraction] = /\d:\d\d(:\d\d)?(\.\d)?/.exec(text) ?? [];
  if (time === undefined || fraction !== undefined) return atMs;
  return atMs + (seconds === undefined ? 59_999 : 999);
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
