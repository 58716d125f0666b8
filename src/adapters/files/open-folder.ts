// Resolves names relative to an open directory handle, so a container cannot redirect a write by swapping in a symlink.

import { constants, existsSync } from 'node:fs';
import { type FileHandle, lstat, mkdir, open } from 'node:fs/promises';
import { isStrictlyWithin } from '../../core/paths.ts';
import { openFromDisk } from './disk-calls.ts';

const FOLDER_FLAGS = constants.O_RDONLY | constants.O_DIRECTORY;
const FOLDER_MODE = 0o755;
/** With /proc, a name can be resolved relative to a file descriptor, as openat(2) does. */
const HAS_PROC_FD = existsSync('/proc/self/fd');

/** An existing entry blocks a write. `path` is relative to the project folder. */
export class PathBlockedError extends Error {
  readonly path: string;

  constructor(path: string, reason: string) {
    super(`${path} ${reason}`);
    this.path = path;
  }
}

/** Says why an entry blocks the place of a folder. The text is worded to follow the entry's path. */
export const describeNonFolder = (isLink: boolean): string =>
  isLink
    ? 'is a symbolic link where git has a folder, and Windlass does not follow links'
    : 'is not a folder, but git has files below this path';

type OnCreate = (handle: FileHandle, path: string) => Promise<void>;

/** The ordinary path of each open folder, by its `/proc/self/fd/N` path. */
const locations = new Map<string, string>();

/** Returns the ordinary path for an `entryPath`, and any other path as it is. */
export const locateEntry = (path: string): string =>
  path.replace(/^\/proc\/self\/fd\/\d+/, (base) => locations.get(base) ?? base);

export class OpenFolder {
  /** The path relative to the project folder, which itself has the empty path. */
  readonly path: string;
  readonly #handle: FileHandle;
  readonly #base: string;
  readonly #location: string;

  private constructor(path: string, handle: FileHandle, location: string) {
    this.path = path;
    this.#handle = handle;
    this.#base = HAS_PROC_FD ? `/proc/self/fd/${handle.fd}` : location;
    this.#location = location;
    locations.set(this.#base, location);
  }

  /** Opens the project folder. Links in its own path are followed, because the operator controls them. */
  static async openRoot(directory: string): Promise<OpenFolder> {
    return new OpenFolder('', await openFromDisk(directory, () => open(directory, FOLDER_FLAGS)), directory);
  }

  /**
   * Opens `path` one component at a time, without following links. Returns null if it is missing and `create` is false.
   */
  static async openBelow(
    directory: string,
    path: string,
    create: boolean,
    onCreate?: OnCreate,
  ): Promise<OpenFolder | null> {
    let folder = await OpenFolder.openRoot(directory);
    if (path === '') return folder;
    for (const name of path.split('/')) {
      const parent = folder;
      try {
        const child = await parent.#openChild(name, create, onCreate);
        if (child === null) return null;
        folder = child;
      } catch (error) {
        throw parent.locateError(error);
      } finally {
        await parent.close();
      }
    }
    return folder;
  }

  /** Returns a path to `name` for system calls. The entry may be a link, so use O_NOFOLLOW or an equivalent. */
  entryPath(name: string): string {
    return `${this.#base}/${name}`;
  }

  /** Returns the path of `name` relative to the project folder, for messages. */
  displayPath(name: string): string {
    return this.path === '' ? name : `${this.path}/${name}`;
  }

  /** Makes the error of a call with an `entryPath` name this folder instead of its descriptor. */
  locateError(error: unknown): unknown {
    const failure = error as NodeJS.ErrnoException;
    if (failure?.syscall === undefined || !failure.path || !isStrictlyWithin(failure.path, this.#base)) return error;
    failure.message = failure.message.replaceAll(`${this.#base}/`, () => `${this.#location}/`);
    failure.path = this.#location + failure.path.slice(this.#base.length);
    return failure;
  }

  /** Flushes the directory entries to disk. */
  async sync(): Promise<void> {
    await this.#handle.sync();
  }

  async close(): Promise<void> {
    if (this.#handle.fd >= 0) locations.delete(this.#base);
    await this.#handle.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #openChild(name: string, create: boolean, onCreate?: OnCreate): Promise<OpenFolder | null> {
    const path = this.displayPath(name);
    for (let tries = 0; ; tries += 1) {
      try {
        const location = `${this.#location}/${name}`;
        const handle = await openFromDisk(location, () =>
          open(this.entryPath(name), FOLDER_FLAGS | constants.O_NOFOLLOW),
        );
        // The umask must not keep the users of containers out.
        if (tries > 0) {
          await handle.chmod(FOLDER_MODE);
          await onCreate?.(handle, path);
        }
        return new OpenFolder(path, handle, location);
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException;
        if (code === 'ENOTDIR' || code === 'ELOOP') {
          if (!create) return null;
          const stats = await lstat(this.entryPath(name)).catch(() => null);
          throw new PathBlockedError(path, describeNonFolder(stats?.isSymbolicLink() ?? false));
        }
        if (code !== 'ENOENT') throw error;
        if (!create) return null;
        if (tries > 3) throw error;
      }
      await mkdir(this.entryPath(name), FOLDER_MODE).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EEXIST') throw error;
      });
    }
  }
}
