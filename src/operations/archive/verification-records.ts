// Records which archives are verified or damaged, so that retention never keeps a damaged archive instead of a good
// one.
import { listManifestBlobs, readManifest } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveIntegrity, ArchiveStore } from '../../ports/archive-store.ts';
import type { State } from '../../state/state.ts';

export function markVerified(state: State, id: string, atMs: number): void {
  state.archive.verifiedAtMs.put(id, atMs);
  state.archive.damagedAtMs.delete(id);
}

function markDamaged(state: State, id: string, atMs: number): void {
  state.archive.damagedAtMs.put(id, atMs);
  clearVerification(state, id);
}

/**
 * Marks the archive as damaged, along with every archive in `primary` that shares a damaged blob. Throws if a manifest
 * cannot be read, because that archive may be affected too.
 */
export async function markAffectedArchives(
  state: State,
  primary: Pick<ArchiveStore, 'list' | 'manifest'>,
  id: string,
  damagedBlobs: ArchiveIntegrity['wrong'],
  atMs: number,
): Promise<void> {
  // Mark this archive first, because listing the others may fail.
  markDamaged(state, id, atMs);
  const entries = await primary.list();
  // Damage in an archive that only a replica has does not affect the primary store.
  if (!entries.some((entry) => entry.id === id)) return;
  const digests = new Set(damagedBlobs.map((blob) => blob.digest));
  const affected: string[] = [];
  for (const entry of entries) {
    if (digests.has(entry.id)) affected.push(entry.id);
    if (entry.kind !== 'archive') continue;
    const stored = await primary.manifest(entry.id).catch((error: unknown) => {
      // The archive was removed in the meantime, or the store will list it as damaged anyway.
      if (error instanceof Fault && (error.code === 'ARCHIVE_MISSING' || error.code === 'ARCHIVE_DAMAGED')) return null;
      throw error;
    });
    if (stored !== null && listManifestBlobs(readManifest(stored.bytes)).some((blob) => digests.has(blob.digest)))
      affected.push(entry.id);
  }
  for (const affectedId of affected) markDamaged(state, affectedId, atMs);
}

export function clearVerification(state: State, id: string): void {
  state.archive.verifiedAtMs.delete(id);
  state.archive.drilledAtMs.delete(id);
}
