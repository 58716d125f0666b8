// Measures the file systems of this host.
import { statfsSync } from 'node:fs';
import { stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { type DiskSpace, toDiskSpace } from '../../core/disk-space.ts';
import { readFromDisk } from '../files/disk-calls.ts';

/** With less, a transaction of the state may not fit. */
const MIN_STATE_BYTES = 256 * 1024;
const EXT4 = 0xef53;
/** Root may use the reserve of ext4, except for a last part that the kernel keeps. */
const MIN_RESERVE_BYTES = 32 * 2 ** 20;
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
    const { type, blocks, bavail, bfree, bsize, files, ffree } = statfsSync(path);
    const hasReserve = type === EXT4 && process.getuid?.() === 0 && bfree * bsize > MIN_RESERVE_BYTES;
    // Some file systems report no size, or no inodes.
    return (blocks > 0 && bavail * bsize < MIN_STATE_BYTES && !hasReserve) || (files > 0 && ffree === 0);
  } catch {
    // The next use of the state reports a directory that is gone.
    return false;
  }
}
