// Stores decrypted files on the local disk. A bind mount bypasses the permissions of the directories above its source, so a
// world-readable file in a 0700 directory is closed to other host users and open to every user of the container.
import { constants } from 'node:fs';
import { chmod, lstat, mkdir, open, readdir, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import type { PlaintextFile, PlaintextFiles } from '../../ports/plaintext-files.ts';
import { nullIfAbsent } from './errno.ts';
import { syncFolder } from './fsync-directory.ts';

export const localPlaintextFiles: PlaintextFiles = {
  protect: (directory) => withFault(`protect ${directory}`, protect(directory)),
  write: (directory, file) => withFault(`write ${file.path}`, write(directory, file)),
  prune: (directory, keep) => withFault(`clean up ${directory}`, prune(directory, keep)),
  async fingerprint(path) {
    const stats = await withFault(`inspect ${path}`, lstat(path, { bigint: true }).catch(nullIfAbsent));
    return stats?.isFile() ? [stats.size, stats.mtimeNs, stats.mode].join(':') : null;
  },
};

async function protect(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true });
  await chmod(directory, 0o700);
}

async function write(directory: string, { path, content, executable, inPlace }: PlaintextFile): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await chmod(directory, 0o700);
  const existing = await lstat(path).catch(nullIfAbsent);
  // The engine creates a directory when it starts a container whose mount source is missing.
  if (existing?.isDirectory()) await rm(path, { recursive: true });
  const destination = inPlace && existing?.isFile() ? path : join(dirname(path), '.wl-new');
  const handle = await open(destination, constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
  try {
    await handle.writeFile(content);
    await handle.truncate(content.length);
    await handle.chmod(executable ? 0o755 : 0o644);
    await handle.sync();
  } finally {
    await handle.close();
  }
  if (destination !== path) await rename(destination, path);
  await syncFolder(dirname(path));
}

async function prune(directory: string, keep: readonly string[]): Promise<void> {
  if (keep.length === 0) return rm(directory, { recursive: true, force: true });
  for (const entry of (await readdir(directory, { withFileTypes: true }).catch(nullIfAbsent)) ?? []) {
    const path = join(directory, entry.name);
    if (keep.includes(path)) continue;
    await prune(path, entry.isDirectory() ? keep.filter((kept) => isStrictlyWithin(kept, path)) : []);
  }
}

const withFault = <Result>(action: string, operation: Promise<Result>): Promise<Result> =>
  operation.catch((cause: NodeJS.ErrnoException) => {
    throw new Fault('FILES_FAILED', `cannot ${action}: ${cause.code ?? cause.message}`, { cause });
  });
