// Saves a service's file before it is overwritten. Saved copies are private, and Windlass never removes them.
import { createHash, randomBytes } from 'node:crypto';
import { constants } from 'node:fs';
import { cp, type FileHandle, mkdir, open, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { ignoreAccessDenied, statEntry } from './folder-entries.ts';
import { inspectPaths } from './inspect-paths.ts';
import { OpenFolder, PathBlockedError } from './open-folder.ts';
import { checkPath, getBaseName, getParentPath } from './tree-paths.ts';

/** Copies to `saveTo/HASH/path`, so equal content is kept once. Returns null for anything but a readable regular file. */
export async function copyToSaved(directory: string, path: string, saveTo: string): Promise<string | null> {
  checkPath(path);
  const [copy = null] = await inspectPaths(directory, [{ path }], async (_item, state) => {
    if (state.kind !== 'present' || !state.stats.isFile()) return null;
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
    await using source = await open(state.location, flags).catch(ignoreAccessDenied);
    return source && (await writeCopy(source, path, saveTo));
  });
  return copy;
}

async function writeCopy(source: FileHandle, path: string, saveTo: string): Promise<string> {
  await mkdir(saveTo, { recursive: true, mode: 0o700 });
  const partial = join(saveTo, `.partial-${randomBytes(8).toString('hex')}`);
  const target = await open(partial, 'wx', 0o600);
  try {
    const hash = createHash('sha256');
    // The limit ends the copy of a file that keeps growing.
    for await (const chunk of source.createReadStream({ autoClose: false, end: (await source.stat()).size })) {
      hash.update(chunk);
      await target.writeFile(chunk);
    }
    await target.sync();
    const destination = join(saveTo, hash.digest('hex').slice(0, 16), path);
    await moveDurably(partial, destination);
    return destination;
  } finally {
    await target.close();
    await rm(partial, { force: true });
  }
}

/** Saves a folder, link or other entry that cannot be copied as a file. A missing entry is ignored. */
export async function moveToSaved(directory: string, path: string, saveTo: string): Promise<void> {
  await inspectPaths(directory, [{ path }], async (_item, state) => {
    if (state.kind === 'present') await moveDurably(state.location, join(saveTo, randomBytes(8).toString('hex'), path));
  });
}

async function moveDurably(from: string, to: string): Promise<void> {
  await mkdir(dirname(to), { recursive: true, mode: 0o700 });
  try {
    await rename(from, to);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EXDEV') throw error;
    await cp(from, to, { recursive: true, verbatimSymlinks: true, preserveTimestamps: true });
    await rm(from, { recursive: true });
  }
  const folder = await OpenFolder.openRoot(dirname(to));
  await folder.sync().finally(() => folder.close());
}

export async function moveWithin(directory: string, from: string, to: string): Promise<void> {
  checkPath(from);
  checkPath(to);
  await inspectPaths(directory, [{ path: from }], async (_item, state) => {
    if (state.kind !== 'present') throw new PathBlockedError(from, `cannot be moved: it is ${state.kind}`);
    await using folder = (await OpenFolder.openBelow(directory, getParentPath(to), true))!;
    if ((await statEntry(folder, getBaseName(to))) !== null) throw new PathBlockedError(to, 'already exists');
    await rename(state.location, folder.entryPath(getBaseName(to)));
    await folder.sync();
  });
}
