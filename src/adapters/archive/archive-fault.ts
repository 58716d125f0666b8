// Converts file system and SQLite errors of an archive store to Faults.
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { getErrnoCode } from '../files/errno.ts';

const NO_SPACE: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT', 'EFBIG']);

/** Reports a full disk as ARCHIVE_NO_SPACE and other errors as ARCHIVE_FAILED. A Fault is returned unchanged. */
export function asArchiveFault(error: unknown, summary: string): Fault {
  if (error instanceof Fault) return error;
  // 13 is SQLITE_FULL.
  const code = (error as { errcode?: number } | null)?.errcode === 13 ? 'ENOSPC' : getErrnoCode(error);
  const message = getErrorMessage(error);
  if (NO_SPACE.has(code)) return new Fault('ARCHIVE_NO_SPACE', `${summary}: no space left on device`, { cause: error });
  return new Fault('ARCHIVE_FAILED', `${summary}: ${message}`, { cause: error });
}

/** Runs `work`, and converts its error with `asArchiveFault`. */
export async function withArchiveFault<T>(summary: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw asArchiveFault(error, summary);
  }
}

/** For a folder of this host that is no part of a store, although it may share a disk with one. */
export const localDiskFullFault = (directory: string, message: string, cause?: unknown): Fault =>
  new Fault('FILES_FAILED', `the disk of ${directory} is full: ${message}`, {
    data: { directory, reason: 'disk-full' },
    cause,
  });

/** Like `asArchiveFault`, for the records that the state directory keeps about a store. */
export function asRecordFault(error: unknown, summary: string, directory: string): Fault {
  if (error instanceof Fault) return error;
  const { code, message } = asArchiveFault(error, summary);
  if (code === 'ARCHIVE_NO_SPACE') return localDiskFullFault(directory, summary, error);
  return new Fault('FILES_FAILED', message, { data: { directory }, cause: error });
}

export function throwIfCancelled(signal: AbortSignal | undefined): void {
  if (signal?.aborted)
    throw new Fault('CANCELLED', 'the archive store operation was cancelled', { cause: signal.reason });
}

/** Whether the error means that the store is not writable. SQLite reports that as 8 (READONLY) or 14 (CANTOPEN). */
export function isReadOnlyError(error: unknown): boolean {
  const code = getErrnoCode(error);
  const sqliteCode = ((error as { errcode?: number } | null)?.errcode ?? 0) % 256;
  return code === 'EROFS' || code === 'EACCES' || code === 'EPERM' || sqliteCode === 8 || sqliteCode === 14;
}
