// Remembers the folders that a bootstrap has created, because it may give only those to the checkout's owner. The
// record is a file, since a later run of the command may clone the checkout.
import { appendFileSync, type BigIntStats, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fsyncDirectory } from '../../adapters/files/fsync-directory.ts';
import type { PrepareFolder } from '../../adapters/files/host-folders.ts';
import { applyPermissions } from '../../adapters/files/saved-files.ts';
import type { SavedFiles } from '../../core/self-backup/contents.ts';

const FILE = 'bootstrap-folders';

/** A path would not do, because another folder can be moved there. */
const identify = ({ ino, birthtimeNs }: BigIntStats): string => `${ino} ${birthtimeNs}`;

/** Records each new folder, and gives it the permissions that `folders` has for it. */
export const prepareFolders =
  (stateDir: string, folders: SavedFiles['folders']): PrepareFolder =>
  async (handle, path, parent) => {
    const permissions = folders[path];
    if (permissions) await applyPermissions(handle, permissions);
    const line = `${identify(await handle.stat({ bigint: true }))}\n`;
    appendFileSync(join(stateDir, FILE), line, { mode: 0o600, flush: true });
    fsyncDirectory(parent.address);
  };

export function isCreatedFolder(stateDir: string, stats: BigIntStats): boolean {
  const path = join(stateDir, FILE);
  return existsSync(path) && readFileSync(path, 'utf8').split('\n').includes(identify(stats));
}

/** The folders above a user's checkout must let that user pass. */
export function describeOpenFolders(path: string): SavedFiles['folders'] {
  return path === '/' ? {} : { ...describeOpenFolders(join(path, '..')), [path]: { mode: 0o755, uid: 0, gid: 0 } };
}
