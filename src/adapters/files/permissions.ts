// Owners and modes of the files and folders that Windlass writes.
import type { FileHandle } from 'node:fs/promises';
import type { FileToWrite, NumericUser } from '../../ports/files.ts';
import type { EntryStats } from './folder-view.ts';

/**
 * Whether a file keeps the permissions that a service gave it. They stay unless a commit changes the executable bit.
 * `recordedMode` is the git mode that Windlass last recorded for the file, or empty if there is no record.
 */
export const keepsPermissions = (file: FileToWrite, recordedMode: string): boolean =>
  file.keepsEdits === true && !file.resetsMode && (recordedMode === '' || recordedMode === file.mode);

/** Setuid and setgid bits never carry over to new content. */
export function permissionsFor(file: FileToWrite, existing: EntryStats | null, recordedMode: string): number {
  const isExecutable = file.mode === '100755';
  if (!file.keepsEdits || !existing?.isFile()) return isExecutable ? 0o755 : 0o644;
  const current = Number(existing.mode) & 0o777;
  if (keepsPermissions(file, recordedMode)) return current;
  return isExecutable ? current | 0o100 | ((current & 0o044) >> 2) : current & 0o666;
}

/** Returns false when this process, its user namespace or the file system does not allow that owner. */
export async function tryChown(handle: FileHandle, uid: number, gid: number): Promise<boolean> {
  try {
    await handle.chown(uid, gid);
    return true;
  } catch (error) {
    if (['EPERM', 'EINVAL', 'ENOTSUP'].includes((error as NodeJS.ErrnoException).code ?? '')) return false;
    throw error;
  }
}

/**
 * Gives a new file or folder to the user of its container. When that is not allowed, or several users share it, it
 * becomes writable for all, but only below a folder that other users of the host cannot enter.
 */
export async function grantWriteAccess(
  handle: FileHandle,
  users: readonly NumericUser[],
  isPrivate: boolean,
): Promise<void> {
  const [first] = users;
  if (first === undefined) return;
  const { uid: owner, mode } = await handle.stat();
  const isOwner = (await tryChown(handle, first.uid, first.gid ?? -1)) || owner === first.uid;
  if (isPrivate && !(isOwner && users.every(({ uid }) => uid === first.uid)))
    await handle.chmod((mode & 0o777) | 0o222);
}
