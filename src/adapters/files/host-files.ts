// The HostFiles port on the local file system.

import { constants, type Dir } from 'node:fs';
import { lstat, open, opendir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import type {
  HostEntry,
  HostFileStat,
  HostFiles,
  HostSides,
  MountSourceInfo,
  WalkOptions,
} from '../../ports/host-files.ts';
import { closeInBackground, listFromDisk, openFromDisk, readFromDisk } from './disk-calls.ts';
import { isAbsent } from './errno.ts';
import { hashFileAsBlob } from './file-fingerprint.ts';
import { asFilesFault } from './files-fault.ts';
import type { EntryStats } from './folder-view.ts';
import { OpenFolder } from './open-folder.ts';
import { readUpTo } from './read-up-to.ts';
import { getParentPath } from './tree-paths.ts';

export class LocalHostFiles implements HostFiles {
  readonly overlay: string | null;
  readonly allowedDirectories: readonly string[];

  constructor(overlay: string | null = null, otherDirectories: readonly string[] = []) {
    this.overlay = overlay;
    this.allowedDirectories = overlay === null ? otherDirectories : [overlay, ...otherDirectories];
  }

  async stat(path: string): Promise<HostFileStat | null> {
    const stats = await unlessMissing(
      path,
      readFromDisk(path, () => stat(path, { bigint: true })),
    );
    return stats && toHostFileStat(stats);
  }

  async read(path: string, maxBytes: number): Promise<Uint8Array> {
    const refuse = (reason: string): Fault => new Fault('HOST_FILE_REFUSED', `${path} ${reason}`, { data: { path } });
    try {
      const target = await readFromDisk(path, () => realpath(path));
      if (!(await this.#isAllowed(target)))
        throw refuse(`${target === path ? 'is' : `leads to ${target},`} outside the allowed directories`);
      return await readFromDisk(target, async () => {
        // Without O_NONBLOCK, opening a named pipe would wait for a writer.
        await using handle = await open(target, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
        if (!(await handle.stat()).isFile()) throw refuse('is not a regular file');
        const bytes = await readUpTo(handle, maxBytes);
        if (bytes === null) throw refuse(`is larger than ${maxBytes} bytes`);
        return bytes;
      });
    } catch (error) {
      throw toUnreadableFault(path, error);
    }
  }

  readOnNode(directory: string, path: string, maxBytes: number): Promise<Uint8Array> {
    return new LocalHostFiles(null, [directory]).read(path, maxBytes);
  }

  async getSides(): Promise<HostSides | null> {
    return null;
  }

  forMount(): null {
    return null;
  }

  async appendInOverlay(path: string, lines: string): Promise<void> {
    const { overlay } = this;
    if (overlay === null || !isStrictlyWithin(path, overlay)) throw new Error(`${path} is not in the overlay`);
    let folder: OpenFolder | null = null;
    try {
      folder = (await OpenFolder.openBelow(overlay, getParentPath(relative(overlay, path)), true))!;
      const flags = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW;
      const handle = await open(folder.entryPath(basename(path)), flags | constants.O_NONBLOCK, 0o600);
      try {
        // The last line may lack its line break.
        await handle.writeFile((await handle.stat()).size > 0 ? `\n${lines}` : lines);
        await handle.sync();
      } finally {
        await handle.close();
      }
      await folder.sync();
    } catch (error) {
      throw asFilesFault(overlay, folder?.locateError(error) ?? error, undefined);
    } finally {
      await folder?.close();
    }
  }

  inspect(path: string): Promise<MountSourceInfo | null> {
    return readFromDisk(path, () => inspectPath(path));
  }

  async *walk(path: string, { isShallow }: WalkOptions = {}): AsyncIterable<HostEntry> {
    const root = await findRealPath(path);
    if (root !== null) yield* walkBelow(root, '', isShallow);
  }

  async #isAllowed(target: string): Promise<boolean> {
    // `target` is a real path without links. An allowed directory that it starts with therefore has no links either,
    // and need not be resolved, which saves a call to its disk.
    if (this.allowedDirectories.some((directory) => target.startsWith(join(directory, '/')))) return true;
    for (const directory of this.allowedDirectories) {
      const root = await findRealPath(directory);
      if (root !== null && target.startsWith(join(root, '/'))) return true;
    }
    return false;
  }
}

const findRealPath = (path: string): Promise<string | null> =>
  unlessMissing(
    path,
    readFromDisk(path, () => realpath(path)),
  );

async function inspectPath(path: string): Promise<MountSourceInfo | null> {
  const stats = await unlessMissing(path, stat(path, { bigint: true }));
  if (stats === null) {
    await refuseDanglingLink(path);
    return null;
  }
  return {
    kind: getFileKind(stats),
    realPath: (await unlessMissing(path, realpath(path))) ?? path,
    inode: String(stats.ino),
    // Where there is no birth time, Node reports zero or the change time instead.
    ...(stats.birthtimeNs > 0n && stats.birthtimeNs !== stats.ctimeNs
      ? { createdAtMs: Number(stats.birthtimeMs) }
      : {}),
    ...(stats.birthtimeNs > 0n && { reportedBirthMs: Number(stats.birthtimeMs) }),
    isEmpty: stats.isDirectory() ? await isEmptyDirectory(path) : stats.isFile() && stats.size === 0n,
  };
}

export function toHostFileStat(stats: EntryStats): HostFileStat {
  const kind = getFileKind(stats);
  return {
    kind,
    fingerprint: kind === 'file' ? [stats.ino, stats.size, stats.mtimeNs, stats.ctimeNs].join(':') : kind,
    ...(kind === 'file' ? { changedAtMs: Number(stats.ctimeNs / 1_000_000n) } : {}),
  };
}

export function toHostEntry(
  path: string,
  stats: EntryStats & { birthtimeNs?: bigint },
  blobId: HostEntry['blobId'],
): HostEntry {
  const { mtimeNs, birthtimeNs = 0n } = stats;
  return {
    path,
    kind: getFileKind(stats),
    uid: Number(stats.uid),
    mode: Number(stats.mode),
    sizeBytes: Number(stats.size),
    modifiedAtMs: Number(mtimeNs / 1_000_000n),
    bornAtMs: birthtimeNs > 0n ? Number(birthtimeNs / 1_000_000n) : undefined,
    blobId,
  };
}

export function getFileKind(stats: EntryStats): HostFileStat['kind'] {
  if (stats.isFile()) return 'file';
  return stats.isDirectory() ? 'directory' : 'other';
}

async function* walkBelow(root: string, path: string, isShallow = false): AsyncIterable<HostEntry> {
  const absolute = join(root, path);
  const stats = await unlessMissing(
    absolute,
    readFromDisk(absolute, () => lstat(absolute, { bigint: true })),
  );
  if (stats === null) return;
  const directory = stats.isDirectory() ? await openFromDisk(absolute, () => openIfPermitted(absolute)) : null;
  try {
    const entry = toHostEntry(path, stats, () => hashFileAsBlob(absolute, stats));
    yield stats.isDirectory() && directory === null ? { ...entry, kind: 'other' } : entry;
    if (directory === null || (isShallow && path !== '')) return;
    for await (const { name } of listFromDisk(directory))
      if (name !== '.git') yield* walkBelow(root, join(path, name), isShallow);
  } finally {
    closeInBackground(directory);
  }
}

/**
 * Opens a directory, or returns null if access is denied. A database's directory is usually closed to a controller that
 * is not root, although the engine can mount it.
 */
async function openIfPermitted(path: string): Promise<Dir | null> {
  try {
    return await opendir(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EACCES') return null;
    throw toUnreadableFault(path, error);
  }
}

async function isEmptyDirectory(path: string): Promise<boolean> {
  const directory = await openIfPermitted(path);
  if (directory === null) return false;
  try {
    return (await directory.read()) === null;
  } finally {
    await directory.close();
  }
}

async function refuseDanglingLink(path: string): Promise<void> {
  const stats = await unlessMissing(path, lstat(path));
  if (stats === null) return refuseDanglingLink(dirname(path));
  if (stats.isSymbolicLink() && (await unlessMissing(path, stat(path))) === null)
    throw new Fault('OVERLAY_UNAVAILABLE', `${path} is a link whose target does not exist`, { data: { path } });
}

async function unlessMissing<Result>(path: string, operation: Promise<Result>): Promise<Result | null> {
  try {
    return await operation;
  } catch (error) {
    if (isAbsent(error)) return null;
    throw toUnreadableFault(path, error);
  }
}

function toUnreadableFault(path: string, cause: unknown): Fault {
  if (cause instanceof Fault) return cause;
  const { code, message } = cause as NodeJS.ErrnoException;
  return new Fault('HOST_FILE_UNREADABLE', `cannot read ${path}: ${code ?? message}`, { data: { path }, cause });
}
