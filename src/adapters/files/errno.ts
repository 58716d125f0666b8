// Classifies the errors of file system calls.

export const getErrnoCode = (error: unknown): string | undefined => (error as NodeJS.ErrnoException | null)?.code;

/** For `catch`. Only a missing file counts as no result: after any other error, it may still exist. */
export function nullIfMissing(error: unknown): null {
  if (getErrnoCode(error) === 'ENOENT') return null;
  throw error;
}

/** A path is also absent if one of its parents is a file. */
export const isAbsent = (error: unknown): boolean => ['ENOENT', 'ENOTDIR'].includes(getErrnoCode(error) ?? '');

export function nullIfAbsent(error: unknown): null {
  if (isAbsent(error)) return null;
  throw error;
}
