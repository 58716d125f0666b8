// Compares files on disk with the records that Windlass stored when it wrote them. A file whose `lstat` fingerprint
// (size, inode and timestamps) is unchanged does not need to be read.

import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import { open, readlink } from 'node:fs/promises';
import { computeBlobOid } from '../../core/blob-oid.ts';
import type { KnownFile } from '../../core/state/file-record.ts';
import type { FileToWrite } from '../../ports/files.ts';
import { readFromDisk } from './disk-calls.ts';
import type { EntryStats, HashBlob } from './folder-view.ts';
import { locateEntry } from './open-folder.ts';

export function formatFileRecord(file: Pick<FileToWrite, 'mode' | 'oid'>, stats: EntryStats): string {
  return `${file.mode} ${file.oid} ${getFileFingerprint(stats)}`;
}

/** Includes ctime, which programs cannot set, to detect edits that preserve the size and mtime. */
export function getFileFingerprint(stats: EntryStats): string {
  return [stats.size, stats.ino, stats.mtimeNs, stats.ctimeNs].join(':');
}

/** Checks the file type and executable bit against a git mode. Containers may change the other permissions. */
export function hasMode(stats: EntryStats, mode: string): boolean {
  if (mode === '120000') return stats.isSymbolicLink();
  return stats.isFile() && ((stats.mode & 0o100n) !== 0n) === (mode === '100755');
}

/** Checks the file type against a git mode, ignoring permissions. */
export function hasKind(stats: EntryStats, mode: string): boolean {
  return mode === '120000' ? stats.isSymbolicLink() : stats.isFile();
}

/** No file written from git is larger. The limit stops a container from causing an unbounded read. */
export const MAX_READ_BYTES = 256n * 1024n * 1024n;

/**
 * Checks whether the file has the content of blob `oid`, without following links. An unreadable file does not match. If
 * the `known` record gives the blob's size, a file of another size is not read.
 */
export async function hasContent(
  path: string,
  stats: EntryStats,
  oid: string,
  known: KnownFile | null,
  hash: HashBlob = hashFileAsBlob,
): Promise<boolean> {
  if (known?.oid === oid && SIZE.test(known.facts) && !known.facts.startsWith(`${stats.size}:`)) return false;
  return (await hash(path, stats)) === oid;
}

/** Checks whether the file still has the content that its record names. */
export const isUnchanged = async (
  path: string,
  stats: EntryStats,
  known: KnownFile,
  hash?: HashBlob,
): Promise<boolean> => known.facts === getFileFingerprint(stats) || hasContent(path, stats, known.oid, known, hash);

const SIZE = /^\d+:/;

/** Returns the git blob ID, or null if the entry is too large, unreadable, or neither a file nor a link. Throws DISK_TIMEOUT. */
export const hashFileAsBlob = (path: string, stats: EntryStats): Promise<string | null> =>
  readFromDisk(locateEntry(path), (onProgress) => hashEntry(path, stats, onProgress));

async function hashEntry(path: string, stats: EntryStats, onProgress: () => void): Promise<string | null> {
  if (stats.size > MAX_READ_BYTES) return null;
  if (stats.isSymbolicLink()) {
    const target = await readlink(path, 'buffer').catch(() => null);
    return target === null ? null : computeBlobOid(target);
  }
  if (!stats.isFile()) return null;
  // The file may have been replaced by a named pipe since the lstat, so the open must not block.
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  await using file = await open(path, flags).catch(() => null);
  if (file === null) return null;
  try {
    const current = await file.stat({ bigint: true });
    if (!current.isFile() || current.ino !== stats.ino || current.size !== stats.size) return null;
    const hash = createHash('sha1').update(`blob ${current.size}\0`);
    for await (const chunk of file.createReadStream({ autoClose: false, end: Number(current.size) })) {
      hash.update(chunk);
      onProgress();
    }
    return hash.digest('hex');
  } catch {
    return null;
  }
}
