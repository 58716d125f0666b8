// Reads and atomically creates small owner-only files, such as keys. Errors never include the content.

import { randomBytes } from 'node:crypto';
import {
  closeSync,
  constants,
  fstatSync,
  fsyncSync,
  linkSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  type Stats,
  writeFileSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { dirname } from 'node:path';
import { type Fault, getErrorMessage } from '../../core/fault.ts';
import { readFromDisk } from './disk-calls.ts';
import { getErrnoCode } from './errno.ts';
import { fsyncDirectory } from './fsync-directory.ts';

const MAX_BYTES = 64 * 1024;

/** Builds the caller's Fault. `reason` is worded to follow the file name, as in "could not be read: …". */
export type PrivateFileFaultFactory = (reason: string, cause?: unknown) => Fault;

/** Returns null if the file does not exist. Throws if it is unreadable or other users have access to it. */
export function readPrivateFile(path: string, createFault: PrivateFileFaultFactory): string | null {
  let file: number;
  try {
    file = openSync(path, constants.O_RDONLY);
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT') return null;
    throw createFault(`could not be read: ${getErrorMessage(error)}`, error);
  }
  try {
    // Check the descriptor, so that the file cannot be replaced between the check and the read.
    assertPrivate(path, fstatSync(file), createFault);
    return readFileSync(file, 'utf8');
  } finally {
    closeSync(file);
  }
}

/** Like `readPrivateFile`, for a path that may lie on any disk. Also throws DISK_TIMEOUT. */
export const loadPrivateFile = (path: string, createFault: PrivateFileFaultFactory): Promise<string | null> =>
  readFromDisk(path, async () => {
    // Without O_NONBLOCK, opening a named pipe would wait for a writer.
    await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch((error: unknown) => {
      if (getErrnoCode(error) === 'ENOENT') return null;
      throw createFault(`could not be read: ${getErrorMessage(error)}`, error);
    });
    if (file === null) return null;
    assertPrivate(path, await file.stat(), createFault);
    return await file.readFile('utf8');
  });

function assertPrivate(path: string, stats: Stats, createFault: PrivateFileFaultFactory): void {
  if (!stats.isFile()) throw createFault('is not a regular file');
  if (process.platform !== 'win32' && (stats.mode & 0o077) !== 0)
    throw createFault(
      `is accessible to other users (mode ${(stats.mode & 0o777).toString(8)}): run \`chmod 600 ${path}\``,
    );
  if (stats.size > MAX_BYTES) throw createFault('is too large to be a key');
}

/** Returns false if another process created the file first. That file is kept. */
export const createPrivateFile = (path: string, text: string, createFault: PrivateFileFaultFactory): boolean =>
  writePrivateFile(path, text, createFault, linkSync);

export const replacePrivateFile = (path: string, text: string, createFault: PrivateFileFaultFactory): void =>
  void writePrivateFile(path, text, createFault, renameSync);

function writePrivateFile(
  path: string,
  text: string,
  createFault: PrivateFileFaultFactory,
  publish: (partial: string, path: string) => void,
): boolean {
  const directory = dirname(path);
  const partial = `${path}.${randomBytes(6).toString('hex')}.partial`;
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    const file = openSync(partial, 'wx', 0o600);
    try {
      writeFileSync(file, text);
      fsyncSync(file);
    } finally {
      closeSync(file);
    }
    try {
      // Unlike rename, link fails if the name exists. It also never exposes a partly written file.
      publish(partial, path);
      return true;
    } catch (error) {
      if (getErrnoCode(error) === 'EEXIST') return false;
      throw error;
    } finally {
      rmSync(partial, { force: true });
      fsyncDirectory(directory);
    }
  } catch (error) {
    throw createFault(`could not be created: ${getErrorMessage(error)}`, error);
  }
}
