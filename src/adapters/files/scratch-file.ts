// Writes and removes the files of scratch folders. The calls are synchronous, because each takes microseconds without
// an fsync, a round trip through the thread pool takes several times as long, and a stack may have thousands of files.
import {
  type BigIntStats,
  closeSync,
  constants,
  fchmodSync,
  fstatSync,
  openSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';

/** Fails if `path` exists, also as a link. */
export function createScratchFile(path: string, bytes: Uint8Array, permissions: number): BigIntStats {
  const descriptor = openSync(path, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, 0o600);
  try {
    writeFileSync(descriptor, bytes);
    fchmodSync(descriptor, permissions);
    return fstatSync(descriptor, { bigint: true });
  } finally {
    closeSync(descriptor);
  }
}

/** Removes one folder at a time, so that other work runs in between. It follows no link. */
export async function removeScratchFolder(directory: string): Promise<void> {
  // `rmSync` reports whatever keeps a folder from being removed.
  for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => []))
    if (entry.isDirectory()) await removeScratchFolder(join(directory, entry.name));
  rmSync(directory, { recursive: true, force: true });
}
