// Operations on single entries of an open folder. None of them follows a link.

import { type BigIntStats, lstatSync } from 'node:fs';
import { link, lstat, type open, readdir, readlink, rename, rmdir, symlink, unlink } from 'node:fs/promises';
import { isInStateDirectory, readFromDisk } from './disk-calls.ts';
import { nullIfMissing } from './errno.ts';
import { locateEntry, type OpenFolder, PathBlockedError } from './open-folder.ts';

export const STAGED_FILE_NAME = /^\.wl-new-[0-9a-f]{24}$/;
/** Error codes of file systems that do not support hard links. */
const WITHOUT_HARD_LINKS: ReadonlySet<string> = new Set(['EPERM', 'ENOSYS', 'ENOTSUP', 'EOPNOTSUPP']);

export const isAccessDenied = (error: unknown): boolean =>
  ['EACCES', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? '');

/** For `catch`. A service can lock an unprivileged controller out of a folder. The files in it then stay. */
export function ignoreAccessDenied(error: unknown): null {
  if (isAccessDenied(error)) return null;
  throw error;
}

/** Renames the temporary file `copy` to `name`. Returns false and changes nothing if that name already exists. */
export async function placeIfAbsent(folder: OpenFolder, copy: string, name: string, mode: string): Promise<boolean> {
  const [from, to] = [folder.entryPath(copy), folder.entryPath(name)];
  try {
    // Unlike rename, these calls never replace an entry. A symlink is recreated because link() follows it on some
    // systems.
    if (mode === '120000') await symlink(await readlink(from, 'buffer'), to);
    else await link(from, to);
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException;
    if (code === 'EEXIST') return false;
    if (!WITHOUT_HARD_LINKS.has(code)) throw error;
    await rename(from, to);
    return true;
  }
  await unlink(from);
  return true;
}

export async function writeAll(handle: Awaited<ReturnType<typeof open>>, bytes: Uint8Array): Promise<void> {
  let offset = 0;
  while (offset < bytes.length)
    offset += (await handle.write(bytes, offset, bytes.length - offset, offset)).bytesWritten;
  await handle.truncate(bytes.length);
  await handle.sync();
}

/** In the state directory the call is synchronous, because it takes microseconds and a deploy makes several for each file. */
export async function statEntry(folder: OpenFolder, name: string): Promise<BigIntStats | null> {
  const path = folder.entryPath(name);
  const location = locateEntry(path);
  if (isInStateDirectory(location)) return lstatSync(path, { bigint: true, throwIfNoEntry: false }) ?? null;
  return readFromDisk(location, () => lstat(path, { bigint: true })).catch(nullIfMissing);
}

/** Removes the empty folder that Docker creates in place of a missing bind-mounted file. */
export async function removePlaceholderFolder(folder: OpenFolder, name: string): Promise<void> {
  await rmdir(folder.entryPath(name)).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return;
    throw new PathBlockedError(folder.displayPath(name), 'is a non-empty folder, but git has a file at this path');
  });
}

/** Removes the temporary files with new content (`.wl-new-…`) that a crashed deploy left in the folder. */
export async function removeStaged(folder: OpenFolder): Promise<void> {
  for (const name of await readdir(folder.entryPath('.')))
    if (STAGED_FILE_NAME.test(name)) await unlinkIfExists(folder.entryPath(name));
}

export async function unlinkIfExists(path: string): Promise<void> {
  await unlink(path).catch(nullIfMissing);
}
