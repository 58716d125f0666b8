// Reads small files of the host with their owners and modes for the controller's own backup, and puts them back on a
// new host without replacing anything.
import { createHash, randomBytes } from 'node:crypto';
import { constants, type Stats } from 'node:fs';
import { type FileHandle, link, open, opendir, readFile, realpath, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { OmittedFile, Permissions, SavedFile, SavedFiles } from '../../core/self-backup/contents.ts';
import type { FileRoot } from '../../ports/installation.ts';
import { getErrnoCode, nullIfMissing } from './errno.ts';
import { fsyncDirectory } from './fsync-directory.ts';
import { type PrepareFolder, withHostFolder } from './host-folders.ts';
import { readUpTo } from './read-up-to.ts';

const MAX_ROOT_BYTES = 16 * 1024 * 1024;
const MAX_ROOT_ENTRIES = 1_000;
const MAX_TOTAL_BYTES = 64 * 1024 * 1024;

interface FoundFile {
  readonly path: string;
  readonly realPath: string;
  readonly stats: Stats;
}

/**
 * Says why a file or folder is left out of the backup. The message is worded to follow its path, as in "is larger than
 * 16 MiB".
 */
class UnsavedRoot extends Error {}

const describeProblem = (error: unknown): string => {
  if (error instanceof UnsavedRoot) return error.message;
  return getErrnoCode(error) === 'ENOENT' ? 'does not exist' : `cannot be read: ${getErrnoCode(error)}`;
};

async function scanRoot({ path: root, within }: FileRoot): Promise<readonly FoundFile[]> {
  const allowed = within && (await Promise.all(within.map((folder) => realpath(folder).catch(() => folder))));
  const found: FoundFile[] = [];
  const queue = [root];
  for (const path of queue) {
    const realPath = await (path === root ? realpath(path) : realpath(path).catch(nullIfMissing));
    if (realPath === null) continue;
    if (allowed?.every((folder) => !isWithin(realPath, folder))) throw new UnsavedRoot('links to another folder');
    const stats = await stat(realPath);
    if (stats.isFile()) found.push({ path, realPath, stats });
    if (!stats.isDirectory()) continue;
    for await (const { name } of await opendir(realPath))
      if (name !== '.git' && queue.push(join(path, name)) > MAX_ROOT_ENTRIES)
        throw new UnsavedRoot(`has more than ${MAX_ROOT_ENTRIES} entries`);
  }
  if (sumSizes(found) > MAX_ROOT_BYTES) throw new UnsavedRoot(`is larger than ${MAX_ROOT_BYTES / 2 ** 20} MiB`);
  return found;
}

const sumSizes = (files: readonly FoundFile[]): number => files.reduce((sum, { stats }) => sum + stats.size, 0);

/**
 * Finds the files at or below each root. If they exceed the total size limit, the earlier roots are kept, and one that
 * no longer fits is reported as omitted.
 */
async function scan(roots: readonly FileRoot[]) {
  const found = new Map<string, FoundFile>();
  const omitted: OmittedFile[] = [];
  let totalBytes = 0;
  for (const root of roots)
    try {
      const files = (await scanRoot(root)).filter(({ path }) => !found.has(path));
      if (totalBytes + sumSizes(files) > MAX_TOTAL_BYTES)
        throw new UnsavedRoot(`exceeds the limit of ${MAX_TOTAL_BYTES / 2 ** 20} MiB for all files`);
      totalBytes += sumSizes(files);
      for (const file of files) found.set(file.path, file);
    } catch (error) {
      if (!root.isOptional || getErrnoCode(error) !== 'ENOENT')
        omitted.push({ path: root.path, problem: describeProblem(error) });
    }
  return { found: [...found.values()].sort((a, b) => (a.path < b.path ? -1 : 1)), omitted };
}

export async function markFiles(roots: readonly FileRoot[]): Promise<string> {
  const { found, omitted } = await scan(roots);
  const versions = found.map(({ path, stats }) => [path, stats.ino, stats.size, stats.ctimeMs]);
  return createHash('sha256')
    .update(JSON.stringify([versions, omitted]))
    .digest('hex');
}

const toPermissions = ({ mode, uid, gid }: Stats): Permissions => ({ mode: mode & 0o7777, uid, gid });

export async function readFiles(roots: readonly FileRoot[]): Promise<SavedFiles> {
  const { found, omitted } = await scan(roots);
  const files: SavedFile[] = [];
  const folders: Record<string, Permissions> = {};
  for (const file of found)
    try {
      files.push({ path: file.path, ...toPermissions(file.stats), base64: (await readFound(file)).toString('base64') });
      for (let folder = dirname(file.path); !Object.hasOwn(folders, folder); folder = dirname(folder))
        folders[folder] = toPermissions(await stat(folder));
    } catch (error) {
      omitted.push({ path: file.path, problem: describeProblem(error) });
    }
  return { files, folders, omitted };
}

async function readFound({ realPath, stats }: FoundFile): Promise<Buffer> {
  await using handle = await open(realPath, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  // A folder above it may have become a link since the scan.
  const { ino, dev } = await handle.stat();
  const bytes = ino === stats.ino && dev === stats.dev ? await readUpTo(handle, MAX_ROOT_BYTES) : null;
  if (bytes === null) throw new UnsavedRoot('changed while it was read');
  return bytes;
}

/**
 * Sets the mode, and also the owner if this process is root. Any other user cannot give files away, and stays their
 * owner.
 */
export async function applyPermissions(handle: FileHandle, { mode, uid, gid }: Permissions): Promise<void> {
  if (process.getuid?.() === 0) await handle.chown(uid, gid);
  await handle.chmod(mode);
}

/** Creates the missing folders of a path. */
export async function placeFolder(path: string, prepare: PrepareFolder): Promise<void> {
  if ((await stat(path).catch(nullIfMissing)) === null) await withHostFolder(path, prepare, async () => {});
}

/** Returns false, and changes nothing, if a different file is there. The file appears complete or not at all. */
export async function placeFile(file: SavedFile, prepare: PrepareFolder): Promise<boolean> {
  const bytes = Buffer.from(file.base64, 'base64');
  try {
    const existing = await stat(file.path).catch(nullIfMissing);
    if (existing) return existing.isFile() && existing.size === bytes.length && bytes.equals(await readFile(file.path));
    await withHostFolder(dirname(file.path), prepare, async (folder) => {
      const path = join(folder.address, basename(file.path));
      const partial = `${path}.${randomBytes(6).toString('hex')}.partial`;
      const handle = await open(partial, 'wx', 0o600);
      try {
        await handle.writeFile(bytes);
        await applyPermissions(handle, file);
        await handle.sync();
        await link(partial, path);
      } finally {
        await handle.close();
        await rm(partial);
      }
      fsyncDirectory(folder.address);
    });
    return true;
  } catch (cause) {
    throw new Fault('FILES_FAILED', `cannot write ${file.path}: ${getErrorMessage(cause)}`, { cause });
  }
}
