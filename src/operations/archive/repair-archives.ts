// Repairs the archives of the main store from a replica, and confirms the repair of a replica.

import { readManifest } from '../../core/archive/manifest.ts';
import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import type { Replica } from '../../ports/archive-backend.ts';
import type { Dependencies } from '../dependencies.ts';
import type { ReportBytes } from '../transfer-meter.ts';
import { type ArchiveCopyResult, copyArchive } from './copy-archive.ts';
import { verifyAndRecord } from './verification-records.ts';

/** These errors affect a single archive, so the run continues with the next one. */
export const PER_ARCHIVE_ERRORS: ReadonlySet<string> = new Set([
  'ARCHIVE_MISSING',
  'ARCHIVE_DAMAGED',
  'ARCHIVE_INVALID',
  'ARCHIVE_HOSTILE',
  'ARCHIVE_TOO_NEW',
  'ARCHIVE_UNTRUSTED',
]);

export const isDamage = ({ code }: Fault): boolean => code === 'ARCHIVE_DAMAGED' || code === 'ARCHIVE_MISSING';

export async function confirmRepair(
  deps: Dependencies,
  { name, store }: Replica,
  id: string,
  signal: AbortSignal,
): Promise<void> {
  if ((await verifyAndRecord(deps, store, id, signal, name)).wrong.length > 0)
    throw new Fault('ARCHIVE_DAMAGED', 'its copy is still damaged after it was written again');
}

/** Returns the reason why the replica's copy is of no use, or null once the archive is repaired. */
export async function repairMainStore(
  deps: Dependencies,
  replica: Replica,
  id: string,
  signal: AbortSignal,
): Promise<Fault | null> {
  try {
    await fetchFromReplica(deps, replica, id, signal);
    return null;
  } catch (error) {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    if (!PER_ARCHIVE_ERRORS.has(fault.code)) throw fault;
    if (isDamage(fault)) await verifyAndRecord(deps, replica.store, id, signal, replica.name).catch(ignoreFault);
    return fault;
  }
}

/**
 * Copies an archive from a replica to the primary store and repairs damaged blobs. `extraKeys` are trusted for this
 * call only. Throws ARCHIVE_UNTRUSTED or a store's Fault.
 */
export async function fetchFromReplica(
  deps: Dependencies,
  replica: Pick<Replica, 'name' | 'store'>,
  id: string,
  signal: AbortSignal,
  extraKeys: readonly string[] = [],
  report?: ReportBytes,
): Promise<ArchiveCopyResult> {
  const { archives, clock } = deps;
  if (!archives) throw new Fault('USAGE', 'no archive store is configured');
  const to = archives.own ?? archives.store;
  const copied = await copyArchive(id, {
    from: replica.store,
    to,
    check: (bytes, signature) => archives.check(bytes, signature, extraKeys),
    sleep: (ms, sleepSignal) => clock.sleep(ms, sleepSignal),
    signal,
    repair: true,
    report,
  });
  const parsed = readManifest((await to.manifest(id)).bytes);
  const members = parsed.kind === 'group' ? parsed.manifest.members.map((member) => member.archive) : [];
  for (const archiveId of [id, ...members]) deps.state.archive.damagedAtMs.delete(archiveId);
  return copied;
}
