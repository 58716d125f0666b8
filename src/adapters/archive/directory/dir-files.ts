// The file I/O of a directory store: durable writes, bounded reads and digest checks.

import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import { type FileHandle, lstat, mkdir, open, rename, stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { BlobRef } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import { getErrnoCode, nullIfMissing } from '../../files/errno.ts';
import { syncFolder } from '../../files/fsync-directory.ts';
import { isNetworkFileSystemType } from '../../files/network-file-system.ts';
import { WriteBehind } from '../../files/write-behind.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';
import { asArchiveFault, throwIfCancelled, withArchiveFault } from '../archive-fault.ts';
import { untilAborted } from '../until-aborted.ts';

const READ_BYTES = 512 * 1024;
/** Stored files are immutable, so they are read-only even for their owner. */
export const FILE_MODE = 0o400;

/** Whether `path` is a regular file and, if `sizeBytes` is given, has that size. */
export async function isFile(path: string, sizeBytes?: number): Promise<boolean> {
  const stats = await stat(path).catch(nullIfMissing);
  if (stats === null) return false;
  return stats.isFile() && (sizeBytes === undefined || stats.size === sizeBytes);
}

export async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(nullIfMissing)) !== null;
}

/** Throws if `path` is missing because a link on the way leads nowhere, as it does while its disk is not mounted. */
export function assertNoBrokenLink(path: string): Promise<void> {
  return withArchiveFault('cannot list archives', async () => {
    for (let part = path; !(await exists(part)); part = dirname(part))
      if ((await lstat(part).catch(nullIfMissing))?.isSymbolicLink())
        throw new Fault('ARCHIVE_FAILED', `cannot list archives: ${part} is a link to a folder that is missing`, {
          data: { path: part, cure: 'mount the disk that the link leads to, or create that folder' },
        });
  });
}

/** Writes `source` to a new file, syncs it and returns its digest. Each chunk is hashed while it is being written. */
export async function writeBlobFile(
  tempPath: string,
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
  maxBytes: number,
): Promise<BlobRef> {
  const summary = 'cannot write a blob to the archive store';
  const file = await withArchiveFault(summary, () => open(tempPath, 'wx', FILE_MODE));
  const hash = createHash('sha256');
  const behind = new WriteBehind(file);
  let sizeBytes = 0;
  try {
    for await (const chunk of untilAborted(source, signal)) {
      sizeBytes += chunk.length;
      if (sizeBytes > maxBytes)
        throw new Fault('ARCHIVE_DAMAGED', `the blob is larger than the expected ${maxBytes} bytes`);
      const writing = file.writeFile(chunk);
      hash.update(chunk);
      await withArchiveFault(summary, () => writing.then(() => behind.add(chunk.length)));
    }
    await withArchiveFault(summary, () => behind.finish().then(() => file.sync()));
    return { digest: hash.digest('hex'), sizeBytes };
  } finally {
    await file.close();
  }
}

export async function renameDurably(tempPath: string, path: string): Promise<void> {
  const folder = dirname(path);
  await createFolderDurably(folder);
  await rename(tempPath, path);
  await syncFolder(folder);
}

/** Creates a directory and its parents, and syncs the new entries so that they survive a power cut. */
export async function createFolderDurably(folder: string): Promise<void> {
  const first = await mkdir(folder, { recursive: true, mode: 0o700 });
  if (first === undefined) return;
  for (let created = folder; ; created = dirname(created)) {
    await syncFolder(dirname(created));
    if (created === first || created === dirname(created)) return;
  }
}

/** Returns null if the file does not exist. */
export async function readBoundedFile(path: string, maxBytes: number): Promise<Uint8Array | null> {
  await using file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK).catch(
    nullIfMissing,
  );
  if (file === null) return null;
  const stats = await file.stat();
  if (!stats.isFile() || stats.size > maxBytes)
    throw new Fault('ARCHIVE_DAMAGED', `${path} is not a regular file of at most ${maxBytes} bytes`, {
      data: { path },
    });
  return await file.readFile();
}

/** Streams a blob, reading one chunk ahead. The stream ends normally only if the digest matches. */
export async function* readBlobFile(path: string, digest: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
  throwIfCancelled(signal);
  let file: FileHandle;
  try {
    file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT')
      throw new Fault('ARCHIVE_MISSING', `blob ${digest} is not in the archive store`, { data: { digest } });
    throw await toReadFault(error, path, digest);
  }
  const hash = createHash('sha256');
  const readChunk = async (): Promise<Uint8Array> => {
    const buffer = Buffer.allocUnsafe(READ_BYTES);
    const { bytesRead } = await file.read(buffer, 0, READ_BYTES, null);
    return buffer.subarray(0, bytesRead);
  };
  let reading = readChunk();
  reading.catch(() => {});
  try {
    for (;;) {
      let chunk: Uint8Array;
      try {
        chunk = await reading;
      } catch (error) {
        throw await toReadFault(error, path, digest);
      }
      if (chunk.length === 0) break;
      throwIfCancelled(signal);
      reading = readChunk();
      reading.catch(() => {});
      hash.update(chunk);
      collectBuffers(chunk.length);
      yield chunk;
    }
    if (hash.digest('hex') !== digest)
      throw new Fault('ARCHIVE_DAMAGED', `blob ${digest} does not match its digest`, { data: { digest } });
  } finally {
    await reading.catch(() => {});
    await file.close();
  }
}

/**
 * Turns a failure to read a blob into a Fault. A bad sector counts as ARCHIVE_DAMAGED, and so does a link or folder in
 * the place of the blob's file. A lack of access does not, nor does the I/O error with which a network file system
 * reports a lost server.
 */
async function toReadFault(error: unknown, path: string, digest: string): Promise<Fault> {
  const fault = asArchiveFault(error, `cannot read blob ${digest}`);
  const code = getErrnoCode(error);
  const disk = code === 'EIO' ? await statfs(dirname(path)).catch(() => null) : null;
  const isDamage = code === 'ELOOP' || code === 'EISDIR' || (disk !== null && !isNetworkFileSystemType(disk.type));
  return isDamage ? new Fault('ARCHIVE_DAMAGED', fault.message, { data: { digest }, cause: error }) : fault;
}
