// Opens and creates folders anywhere on the host for root. The owner of a folder on the way can replace its entries with
// links at any moment, so each name is resolved against the descriptor of its parent, and only harmless links are followed.
import { constants, existsSync } from 'node:fs';
import { type FileHandle, lstat, mkdir, open, readdir, readlink, realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { nullIfMissing } from './errno.ts';

const FOLDER_FLAGS = constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW;
const DESCRIPTORS = '/proc/self/fd';
const MAX_LINKS = 40;

export interface HostFolder {
  readonly handle: FileHandle;
  /** A path that names this very folder until the handle is closed. */
  readonly address: string;
}

/** Gives a new folder, which has mode 700, its owner and mode, and makes its entry in the parent durable. */
export type PrepareFolder = (handle: FileHandle, path: string, parent: HostFolder) => Promise<void>;

/** With `prepare`, the missing folders of the absolute `path` are created. */
export async function withHostFolder<T>(
  path: string,
  prepare: PrepareFolder | null,
  work: (folder: HostFolder) => Promise<T>,
): Promise<T> {
  const folder = await openFolder(path, prepare, 0);
  return await work(folder).finally(() => folder.handle.close());
}

async function openEntry(entry: string): Promise<HostFolder> {
  const handle = await open(entry, FOLDER_FLAGS);
  return { handle, address: existsSync(DESCRIPTORS) ? `${DESCRIPTORS}/${handle.fd}` : entry };
}

async function openFolder(path: string, prepare: PrepareFolder | null, links: number): Promise<HostFolder> {
  // Another user has no rights to lend, and may be allowed to pass a parent without opening it.
  if (path === '/' || (process.getuid?.() !== 0 && existsSync(path))) return await openEntry(await realpath(path));
  const parent = await openFolder(dirname(path), prepare, links);
  try {
    const entry = join(parent.address, basename(path));
    const stats = await lstat(entry).catch(nullIfMissing);
    if (stats?.isSymbolicLink()) return await followLink(entry, path, links);
    return await (stats === null && prepare ? createFolder(parent, path, prepare) : openEntry(entry));
  } catch (error) {
    if (error instanceof Error)
      error.message = error.message.replaceAll(`${parent.address}/`, () => join(dirname(path), '/'));
    throw error;
  } finally {
    await parent.handle.close();
  }
}

/** Follows a link of root, or one that leads to a folder of the link's own owner. */
async function followLink(entry: string, path: string, links: number): Promise<HostFolder> {
  const before = await lstat(entry, { bigint: true });
  const target = resolve(await realpath(dirname(entry)), await readlink(entry));
  const { ino, ctimeNs, uid } = await lstat(entry, { bigint: true });
  if (links < MAX_LINKS && ino === before.ino && ctimeNs === before.ctimeNs) {
    const folder = await openFolder(target, null, links + 1);
    if (uid === 0n || Number(uid) === (await folder.handle.stat()).uid) return folder;
    await folder.handle.close();
  }
  throw new Fault(
    'FILES_FAILED',
    `${path} is a link of user ${uid} to ${target}, which root does not follow; remove the link, or give it to root with \`chown -h\``,
  );
}

async function createFolder(parent: HostFolder, path: string, prepare: PrepareFolder): Promise<HostFolder> {
  const entry = join(parent.address, basename(path));
  await mkdir(entry, { mode: 0o700 });
  const folder = await openEntry(entry);
  try {
    if ((await readdir(folder.address)).length > 0)
      throw new Fault('FILES_FAILED', `${path} was replaced while it was being created`);
    await prepare(folder.handle, path, parent);
    return folder;
  } catch (error) {
    await folder.handle.close();
    throw error;
  }
}
