// Measures the file systems of this host.
import { statfsSync } from 'node:fs';
import { stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { type DiskSpace, toDiskSpace } from '../../core/disk-space.ts';
import { readFromDisk } from '../files/disk-calls.ts';

/** With less, a transaction of the state may not fit. */
const MIN_STATE_BYTES = 256 * 1024;
/** A listing asks once for each stack. */
const CACHE_MS = 1_000;

/** Throws the file system's error, or DISK_TIMEOUT. */
export const measurePath = (path: string): Promise<DiskSpace> =>
  readFromDisk(path, async () => ({ ...toDiskSpace(await statfs(path)), device: String((await stat(path)).dev) }));

/** A folder that does not exist yet will be on the disk of its parent. */
export const measureFolder = (path: string): Promise<DiskSpace> =>
  measurePath(path).catch((error: NodeJS.ErrnoException) =>
    error.code === 'ENOENT' && path !== dirname(path) ? measureFolder(dirname(path)) : Promise.reject(error),
  );

export function createFullStateCheck(stateDir: string): () => boolean {
  let cached = { isFull: false, expiresAtMs: 0 };
  return () => {
    if (performance.now() >= cached.expiresAtMs)
      cached = { isFull: isFull(stateDir), expiresAtMs: performance.now() + CACHE_MS };
    return cached.isFull;
  };
}

function isFull(path: string): boolean {
  try {
    const { blocks, bavail, bsize } = statfsSync(path);
    // Some network file systems report no size at all.
    return blocks > 0 && bavail * bsize < MIN_STATE_BYTES;
  } catch {
    // The next use of the state reports a directory that is gone.
    return false;
  }
}
