// Removes the restic locks whose process has died, also those that `restic unlock` would leave for good: a lock that is
// damaged, and one that was written under a clock that was ahead.
import { hostname } from 'node:os';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { UnknownMap } from '../../../core/json.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { getErrnoCode } from '../../files/errno.ts';
import { ID } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import type { RepositoryRecords } from './repository-records.ts';

/** restic replaces a lock that it holds every 5 minutes, and treats one as stale after 30. */
export const STALE_LOCK_MS = 30 * 60_000;

/** A writer passes `exclusive`, because shared locks are not in its way. A damaged lock is in everyone's way. */
export async function removeDeadLocks(
  files: RepositoryFiles,
  records: RepositoryRecords,
  kinds: 'exclusive' | 'all',
): Promise<void> {
  const ids = (await files.list('locks/')).flatMap(({ name }) => (ID.test(name) ? name : []));
  for (const id of await records.list('seen-lock')) if (!ids.includes(id)) await records.delete('seen-lock', id);
  if (ids.length === 0) return;
  const key = await RepositoryKey.open(files);
  for (const id of ids) {
    try {
      const lock = await key.readJson(`locks/${id}`);
      if (lock === null || (kinds === 'exclusive' && lock['exclusive'] !== true)) continue;
      if (!isAbandoned(lock) && !(await hasOutlivedRenewal(records, id))) continue;
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'ARCHIVE_DAMAGED')) throw error;
    }
    await files.remove(`locks/${id}`).catch(ignoreCodes('ARCHIVE_DENIED'));
  }
}

function isAbandoned({ time, hostname: host, pid }: UnknownMap): boolean {
  if (Date.now() - Date.parse(String(time)) > STALE_LOCK_MS) return true;
  if (host !== hostname() || typeof pid !== 'number' || pid <= 0) return false;
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return getErrnoCode(error) === 'ESRCH';
  }
}

/** Measures the lock's age from when this host first saw it, which does not depend on the clock of its writer. */
async function hasOutlivedRenewal(records: RepositoryRecords, id: string): Promise<boolean> {
  const seenAtMs = Number((await records.read('seen-lock', id))?.text);
  if (seenAtMs > 0 && seenAtMs <= Date.now()) return Date.now() - seenAtMs > STALE_LOCK_MS;
  await records.put('seen-lock', id, String(Date.now()));
  return false;
}
