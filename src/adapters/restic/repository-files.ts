// The files of a restic repository inside an archive store, in a folder or on an S3 or SFTP server.
import { randomBytes } from 'node:crypto';
import { open, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { FileCache, ListingFreshness } from '../../ports/file-cache.ts';
import type { RepositoryFile, RepositoryFiles } from '../../ports/trees.ts';
import { asArchiveFault } from '../archive/archive-fault.ts';
import { createFolderDurably, FILE_MODE, renameDurably } from '../archive/directory/dir-files.ts';
import { NO_CACHE } from '../archive/remote/disk-cache.ts';
import { describeVersion, type RemoteObjects } from '../archive/remote/remote-objects.ts';
import { requireProgress } from '../archive/remote/require-progress.ts';
import { DEFAULT_REMOTE_RETRY, retryTransient } from '../archive/remote/retry.ts';
import type { UploadLimit } from '../archive/upload-limit.ts';
import { nullIfMissing } from '../files/errno.ts';
import { collectBuffers } from '../process/collect-buffers.ts';
import { isCacheable, matchesName } from './cached-files.ts';

/** restic writes packs of about 16 MiB. Files are held in memory, so this limits what a server can make us hold. */
export const MAX_FILE_BYTES = 256 * 1024 * 1024;
/** Holds a folder store's files until they are complete. */
export const TEMP_FOLDER = 'tmp/';
/** The retry settings for reads from a server. The deadline starts again with each chunk that arrives. */
const READ_RETRY = { ...DEFAULT_REMOTE_RETRY, deadlineMs: 10 * 60_000 };

export type { RepositoryFiles };

/** restic stores a file under the SHA-256 digest of its bytes. */
export const ID = /^[0-9a-f]{64}$/;

export const toFilePath = (folder: string, id: string): string =>
  folder === 'data/' ? `${folder}${id.slice(0, 2)}/${id}` : `${folder}${id}`;

/** Opens the repository in one folder of a store. The folder ends in a slash. */
export type OpenRepositoryFiles = (folder: string) => RepositoryFiles;

/** `storedFolder` is where the server really has the files, which differs in an encrypted store. */
export function openRemoteFiles(
  objects: RemoteObjects,
  root: string,
  cache: FileCache = NO_CACHE,
  storedFolder = root,
): RepositoryFiles {
  const url = `${objects.url.replace(/\/$/, '')}/${storedFolder}`;
  const download: RepositoryFiles['read'] = (path, fromByte, maxBytes, into) =>
    retryTransient(`cannot read ${url}${path}`, READ_RETRY, undefined, async (signal, onProgress) => {
      const stream = await objects.stream(root + path, fromByte, signal, maxBytes);
      if (stream === null) return null;
      const chunks: Uint8Array[] = [];
      let sizeBytes = 0;
      for await (const chunk of requireProgress(stream, READ_RETRY.deadlineMs)) {
        // After its deadline, an attempt must not write to `into`, which may have another use by then.
        signal.throwIfAborted();
        onProgress();
        const wanted = chunk.subarray(0, maxBytes - sizeBytes);
        if (into) into.set(wanted, sizeBytes);
        else chunks.push(wanted);
        sizeBytes += wanted.length;
        collectBuffers(chunk.length);
        if (sizeBytes === maxBytes) break;
      }
      return into?.subarray(0, sizeBytes) ?? Buffer.concat(chunks);
    });
  /** The cache must not hide damage that a read from the server has shown. */
  const downloadAndCheck: RepositoryFiles['read'] = async (path, ...range) => {
    try {
      const bytes = await download(path, ...range);
      if (bytes === null || !matchesName(path, bytes)) await cache.delete(url + path);
      return bytes;
    } catch (error) {
      if (error instanceof Fault && error.code === 'ARCHIVE_DAMAGED') await cache.delete(url + path);
      throw error;
    }
  };
  const list = async (folder: string, freshness: ListingFreshness): Promise<readonly RepositoryFile[]> =>
    (await objects.list(root + folder, freshness)).map((info) => ({
      name: info.key.slice(info.key.lastIndexOf('/') + 1),
      sizeBytes: info.sizeBytes,
      version: describeVersion(info),
    }));
  return {
    url,
    remote: { cache, listPacks: (freshness) => list('data/', freshness) },
    getSize: (path) => objects.getSize(root + path),
    read: (path, ...range) => (isCacheable(path) ? downloadAndCheck : download)(path, ...range),
    write: async (path, bytes) => void (await objects.write(root + path, bytes)),
    async remove(path) {
      await objects.remove(root + path);
      if (isCacheable(path)) await cache.delete(url + path);
    },
    list: (folder) => list(folder, 'fresh'),
  };
}

export function openFolderFiles(root: string, uploadLimit?: UploadLimit): RepositoryFiles {
  const access = <T>(verb: string, path: string, work: (fullPath: string) => Promise<T>): Promise<T> =>
    work(join(root, path)).catch((error: unknown) => {
      throw asArchiveFault(error, `cannot ${verb} ${root}${path}`);
    });
  return {
    url: root,
    getSize: (path) => access('look up', path, readSize),
    read: (path, ...range) => access('read', path, (fullPath) => readRange(fullPath, ...range)),
    write: (path, bytes) =>
      access('write', path, (fullPath) =>
        writeDurably(join(root, TEMP_FOLDER), fullPath, uploadLimit?.pace([bytes]) ?? bytes),
      ),
    remove: (path) => access('remove', path, (fullPath) => rm(fullPath, { force: true })),
    list: (folder) => access('list', folder, listFiles),
  };
}

const readSize = async (path: string): Promise<number | null> => (await stat(path).catch(nullIfMissing))?.size ?? null;

export async function readRange(
  path: string,
  fromByte: number,
  maxBytes: number,
  into?: Uint8Array,
): Promise<Uint8Array | null> {
  const file = await open(path).catch(nullIfMissing);
  if (file === null) return null;
  try {
    const length = Math.max(0, Math.min(maxBytes, (await file.stat()).size - fromByte));
    const bytes = into?.subarray(0, length) ?? Buffer.allocUnsafe(length);
    let filled = 0;
    while (filled < bytes.length) {
      const { bytesRead } = await file.read(bytes, filled, bytes.length - filled, fromByte + filled);
      if (bytesRead === 0) break;
      filled += bytesRead;
    }
    return bytes.subarray(0, filled);
  } finally {
    await file.close();
  }
}

async function writeDurably(
  tempFolder: string,
  path: string,
  bytes: Uint8Array | AsyncIterable<Uint8Array>,
): Promise<void> {
  await createFolderDurably(tempFolder);
  const tempPath = join(tempFolder, randomBytes(12).toString('hex'));
  try {
    await writeFile(tempPath, bytes, { flag: 'wx', mode: FILE_MODE, flush: true });
    await renameDurably(tempPath, path);
  } finally {
    await rm(tempPath, { force: true });
  }
}

async function listFiles(folder: string): ReturnType<RepositoryFiles['list']> {
  const files: { name: string; sizeBytes: number }[] = [];
  for (const entry of (await readdir(folder, { withFileTypes: true }).catch(nullIfMissing)) ?? []) {
    const path = join(folder, entry.name);
    const sizeBytes = entry.isFile() ? await readSize(path) : null;
    if (sizeBytes !== null) files.push({ name: entry.name, sizeBytes });
    else if (entry.isDirectory()) files.push(...(await listFiles(path)));
  }
  return files;
}
