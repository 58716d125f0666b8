// Remembers which images the kept archives need. The need ends when Windlass removes the archive. An archive that is
// merely missing from a listing, or reads wrong, may come back.
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import { toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';

/** How long a missing or unreadable archive holds images back. Without a limit, one lost archive would fill the disk. */
const DOUBT_MS = 7 * 24 * 3600_000;

/** Returns the IDs of the images that archives are known to need, which on Swarm may be digests. It reads no store. */
export const listArchivedImages = ({ state }: Dependencies): ReadonlySet<string> =>
  new Set(state.archive.imageIds.list().flat());

/**
 * Whether a replica keeps the archive. A replica without a retention of its own never drops a copy, so there the
 * retention of the main store decides.
 */
const isKeptByReplica = ({ archives, state: { archive } }: Dependencies, id: string): boolean =>
  (archives?.replicas ?? []).some(
    ({ name, keep }) =>
      archive.replicaEntries.get(toCopyId(name, id)) !== null && (keep || archive.removedAtMs.get(id) === null),
  );

/** Call this after an archive has been removed from one store. If the main store still has it, it is read again. */
export function forgetArchivedImages(deps: Dependencies, id: string): void {
  if (!isKeptByReplica(deps, id)) deps.state.archive.imageIds.delete(id);
}

/**
 * Brings `listArchivedImages` up to date, and throws while the images of any archive are unknown. It reads each manifest
 * only once, because the archive store may be remote.
 */
export async function readArchivedImages(deps: Dependencies, signal: AbortSignal): Promise<void> {
  const { archives, state, clock } = deps;
  if (!archives) return;
  const { imageIds, doubtedAtMs, backupDurationMs, replicaEntries } = state.archive;
  const copies = replicaEntries.list().filter(({ id }) => isKeptByReplica(deps, id));
  const entries = [...(await (archives.own ?? archives.store).list()), ...copies];
  const listed = new Set(entries.map(({ id }) => id));
  // Each backup of this controller has a duration until it is removed, which reveals a listing that lacks the backup.
  const known = new Set([...listed, ...imageIds.ids(), ...backupDurationMs.ids()]);
  const doubts = doubtedAtMs.entries();
  for (const id of doubts.keys()) if (!known.has(id)) doubtedAtMs.delete(id);
  let unknown: string | undefined;
  for (const id of known) {
    signal.throwIfAborted();
    const isRead = imageIds.get(id) !== null || (listed.has(id) && (await recordManifestImages(deps, archives, id)));
    const sinceMs = doubts.get(id);
    if (isRead && listed.has(id)) {
      if (sinceMs !== undefined) doubtedAtMs.delete(id);
    } else if (sinceMs !== undefined && clock.nowMs() - sinceMs > DOUBT_MS) {
      if (isRead) imageIds.delete(id);
    } else {
      if (sinceMs === undefined) doubtedAtMs.put(id, clock.nowMs());
      if (!isRead) unknown = id;
    }
  }
  if (unknown !== undefined)
    throw new Fault(
      'ARCHIVE_FAILED',
      `archive ${unknown.slice(0, 12)} is missing or unreadable and may need them; they stay until it can be read, or for a week`,
    );
}

/** Returns false if the manifest is missing or damaged. An outage of the store is thrown. */
async function recordManifestImages({ state }: Dependencies, { store }: ArchiveBackend, id: string): Promise<boolean> {
  const { readManifest } = await import('../../core/archive/manifest.ts');
  const read = await store
    .manifest(id, 'cached')
    .then(({ bytes }) => readManifest(bytes))
    .catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED', 'ARCHIVE_INVALID', 'ARCHIVE_HOSTILE', 'ARCHIVE_TOO_NEW'));
  if (!read) return false;
  const images = read.kind === 'archive' ? read.manifest.images : [];
  state.archive.imageIds.put(
    id,
    images.flatMap(({ imageId }) => imageId ?? []),
  );
  return true;
}
