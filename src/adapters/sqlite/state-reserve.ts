// Keeps a little of the state directory's disk for the day on which that disk is full. Removing an archive has to write
// to the state first, so archives on the same disk could otherwise not be pruned.
import { randomBytes } from 'node:crypto';
import { rmSync, statfsSync } from 'node:fs';
import { stat, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

const FILE = 'reserve';
const RESERVE_BYTES = 2 * 1024 ** 2;
const FULL_BYTES = 512 * 1024;

/** Never throws, because no backup may fail for a precaution. */
export async function renewStateReserve(stateDir: string): Promise<void> {
  const path = join(stateDir, FILE);
  if ((await stat(path).catch(() => null))?.size === RESERVE_BYTES) return;
  const disk = await statfs(stateDir).catch(() => null);
  if (disk === null || disk.bavail * disk.bsize < 4 * RESERVE_BYTES) return;
  // Zeros would take no space on a file system that compresses.
  await writeFile(path, randomBytes(RESERVE_BYTES), { mode: 0o600 }).catch(() => {});
}

export function releaseStateReserveIfFull(stateDir: string): void {
  try {
    const { bavail, bsize } = statfsSync(stateDir);
    if (bavail * bsize < FULL_BYTES) rmSync(join(stateDir, FILE), { force: true });
  } catch {
    // The write that needs the room reports what is wrong with the directory.
  }
}
