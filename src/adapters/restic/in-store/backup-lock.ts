// Holds one of restic's own locks for the length of a backup. The restic on a node keeps its locks out of the store, so
// without this one, another controller or a user could prune the packs that the backup has just written.
import { hostname } from 'node:os';
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { getField } from '../output.ts';
import { ID } from '../repository-files.ts';
import type { RepositoryKey } from '../repository-key.ts';
import { STALE_LOCK_MS } from './dead-locks.ts';

/** restic renews its own locks as often. */
const RENEW_MS = 5 * 60_000;

/** Returns the function that releases the lock. Throws REPOSITORY_LOCKED while someone else prunes the repository. */
export async function holdBackupLock(files: RepositoryFiles, key: RepositoryKey): Promise<() => Promise<void>> {
  const write = async (): Promise<string> => {
    const lock = { time: new Date().toISOString(), exclusive: false, hostname: hostname(), pid: process.pid };
    const bytes = key.seal(lock);
    const path = `locks/${sha256Hex(bytes)}`;
    await files.write(path, bytes);
    return path;
  };
  // A lock that cannot be removed goes stale.
  const remove = async (path: string): Promise<void> => void (await files.remove(path).catch(ignoreFault));
  let current = Promise.resolve(await write());
  const renew = async (old: string): Promise<string> => {
    const path = await write().catch(() => old);
    if (path !== old) await remove(old);
    return path;
  };
  const timer = setInterval(() => {
    current = current.then(renew);
  }, RENEW_MS).unref();
  const release = async (): Promise<void> => {
    clearInterval(timer);
    await remove(await current);
  };
  // A backup and a prune each write their lock before they look for other locks, so at least one of them gives way.
  await assertNotPruned(files, key).catch(async (error: unknown) => {
    await release();
    throw error;
  });
  return release;
}

async function assertNotPruned(files: RepositoryFiles, key: RepositoryKey): Promise<void> {
  for (const { name } of await files.list('locks/')) {
    if (!ID.test(name)) continue;
    const lock = await key.readJson(`locks/${name}`).catch(ignoreCodes('ARCHIVE_DAMAGED'));
    if (getField(lock, 'exclusive') !== true) continue;
    const time = String(getField(lock, 'time'));
    if (!(Date.now() - Date.parse(time) < STALE_LOCK_MS)) await files.remove(`locks/${name}`).catch(ignoreFault);
    else
      throw new Fault(
        'REPOSITORY_LOCKED',
        `the restic repository ${files.url} is locked by process ${getField(lock, 'pid')} on ${getField(lock, 'hostname')} since ${time}`,
      );
  }
}
