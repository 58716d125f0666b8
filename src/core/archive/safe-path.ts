// Checks that a path from an archive stays inside the directory that it is extracted to.

export type UnsafePathReason = 'empty' | 'nul' | 'absolute' | 'parent' | 'too-long';

/** The kernel's limit of 4,096 includes the closing NUL. */
const MAX_PATH_BYTES = 4_095;
const MAX_NAME_BYTES = 255;

/** Drops `.` segments and extra slashes, which have no meaning in a tar stream. */
export const normalizeArchivePath = (path: string): string =>
  path
    .split('/')
    .filter((part) => part !== '' && part !== '.')
    .join('/');

/** Returns null for a safe path. Backslashes are ordinary characters, because Windlass never extracts on Windows. */
export function checkArchivePath(path: string): UnsafePathReason | null {
  if (path.includes('\0')) return 'nul';
  if (path.startsWith('/')) return 'absolute';
  if (/(?:^|\/)\.\.(?:\/|$)/.test(path)) return 'parent';
  if (!/[^./]|\.\./.test(path)) return 'empty';
  const sizeBytes = countBytes(path) - (path.endsWith('/') ? 1 : 0);
  const hasLongName = sizeBytes > MAX_NAME_BYTES && path.split('/').some((part) => countBytes(part) > MAX_NAME_BYTES);
  return sizeBytes > MAX_PATH_BYTES || hasLongName ? 'too-long' : null;
}

/** A lone surrogate encodes one non-UTF-8 byte, but `Buffer.byteLength` counts it as three. */
const countBytes = (text: string): number =>
  Buffer.byteLength(text) - 2 * (text.isWellFormed() ? 0 : (text.match(/\p{Surrogate}/gu)?.length ?? 0));
