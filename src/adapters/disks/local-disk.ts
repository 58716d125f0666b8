// Measures the file systems of this host.
import { statfsSync } from 'node:fs';
import { stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { type DiskSpace, toDiskSpace } from '../../core/disk-space.ts';
import { readFromDisk } from '../files/disk-calls.ts';

/** With less free space than this, a transaction of the state database may not fit. */
const MIN_STATE_BYTES = 256 * 1024;
const EXT4 = 0xef53;
/** Root may write to the reserved blocks of ext4, except for about this much, which the kernel keeps for itself. */
const MIN_RESERVE_BYTES = 32 * 2 ** 20;
/** How long the check for a full disk is cached, because a listing of stacks runs it once for each stack. */
const CACHE_MS = 1_000;

/** Throws the file system's error, or DISK_TIMEOUT. */
export const measurePath = (path: string): Promise<DiskSpace> =>
  readFromDisk(path, async () => ({ ...toDiskSpace(await statfs(path)), device: String((await stat(path)).dev) }));

/** Measures the disk of a folder, or of its nearest existing parent if the folder does not exist yet. */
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
    // If the state directory is gone, the next use of the state database reports that.
    return false;
  }
}
