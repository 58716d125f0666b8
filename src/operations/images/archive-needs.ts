// Remembers which images the kept archives need. The need ends when Windlass removes the archive, or `backups accept`
// gives it up. An archive that is merely missing from a listing, or reads wrong, may come back.
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import { toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';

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

/** Each backup of this controller has a duration until it is removed, which reveals a listing that lacks the backup. */
const listKnownArchives = ({ state: { archive } }: Dependencies): ReadonlySet<string> =>
  new Set([...archive.imageIds.ids(), ...archive.backupDurationMs.ids()]);

/** Ends the needs of the archives that neither the main store nor a replica has, and returns their IDs. */
export async function giveUpArchivedImages(deps: Dependencies, main: ArchiveStore): Promise<readonly string[]> {
  const { imageIds } = deps.state.archive;
  const known = listKnownArchives(deps);
  const missing = known.difference(new Set((await main.list()).map(({ id }) => id)));
  const givenUp = [...missing].filter((id) => !isKeptByReplica(deps, id) && imageIds.get(id)?.length !== 0);
  for (const id of givenUp) imageIds.put(id, []);
  return givenUp;
}

/**
 * Brings `listArchivedImages` up to date, and throws while the images of any archive are unknown. It reads each manifest
 * only once, because the archive store may be remote.
 */
export async function readArchivedImages(deps: Dependencies, signal: AbortSignal): Promise<void> {
  const { archives, state } = deps;
  if (!archives) return;
  const { imageIds, replicaEntries } = state.archive;
  const copies = replicaEntries.list().filter(({ id }) => isKeptByReplica(deps, id));
  const entries = [...(await (archives.own ?? archives.store).list()), ...copies];
  for (const { id, kind } of entries) {
    signal.throwIfAborted();
    const recorded = imageIds.get(id);
    // An archive that was given up has an empty record, and may have come back all the same.
    if (recorded === null || (kind === 'archive' && recorded.length === 0))
      await recordManifestImages(deps, archives, id);
  }
  const listed = new Set(entries.map(({ id }) => id));
  const [unknown] = listed.union(listKnownArchives(deps)).difference(new Set(imageIds.ids()));
  if (unknown === undefined) return;
  const name = unknown.slice(0, 12);
  const problem = listed.has(unknown)
    ? `is unreadable; repair it, or run \`windlass backups remove ${name}\``
    : 'is missing; bring it back, or give it up with `windlass backups accept`';
  throw new Fault('ARCHIVE_FAILED', `archive ${name} may need them, but ${problem}`);
}

/** Records nothing if the manifest is missing or damaged. An outage of the store is thrown. */
async function recordManifestImages({ state }: Dependencies, { store }: ArchiveBackend, id: string): Promise<void> {
  const { readManifest } = await import('../../core/archive/manifest.ts');
  const read = await store
    .manifest(id, 'cached')
    .then(({ bytes }) => readManifest(bytes))
    .catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED', 'ARCHIVE_INVALID', 'ARCHIVE_HOSTILE', 'ARCHIVE_TOO_NEW'));
  if (!read) return;
  const images = read.kind === 'archive' ? read.manifest.images : [];
  state.archive.imageIds.put(
    id,
    images.flatMap(({ imageId }) => imageId ?? []),
  );
}
