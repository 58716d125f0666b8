// Records which archives are verified or damaged, so that retention never keeps a damaged archive instead of a good
// one.
import { listManifestBlobs, readManifest } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveIntegrity, ArchiveStore } from '../../ports/archive-store.ts';
import type { Store } from '../../ports/store.ts';
import type { Dependencies } from '../dependencies.ts';
import { drilledKey, getDrilledTime } from '../restore/drill/drill-record.ts';

/** The state key for the time at which an archive last passed `backups verify`. */
export const verifiedKey = (id: string): string => `archive-verified/${id}`;

/** The state key for the time at which damage was found. A successful verification or import deletes it. */
export const damagedKey = (id: string): string => `archive-damaged/${id}`;

export function markVerified(store: Store, id: string, atMs: number): void {
  store.putValue(verifiedKey(id), atMs);
  store.deleteValue(damagedKey(id));
}

function markDamaged(store: Store, id: string, atMs: number): void {
  store.putValue(damagedKey(id), atMs);
  clearVerification(store, id);
}

/**
 * Marks the archive as damaged, along with every archive in `primary` that shares a damaged blob. Throws if a manifest
 * cannot be read, because that archive may be affected too.
 */
export async function markAffectedArchives(
  store: Store,
  primary: Pick<ArchiveStore, 'list' | 'manifest'>,
  id: string,
  damagedBlobs: ArchiveIntegrity['wrong'],
  atMs: number,
): Promise<void> {
  // Mark this archive first, because listing the others may fail.
  markDamaged(store, id, atMs);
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
  for (const affectedId of affected) markDamaged(store, affectedId, atMs);
}

export function clearVerification(store: Store, id: string): void {
  for (const key of [verifiedKey(id), drilledKey(id)]) store.deleteValue(key);
}

/** Returns when the archive last passed `backups verify`, or null if it never has. */
export const getLastVerifyTime = ({ store }: Pick<Dependencies, 'store'>, id: string): number | null =>
  (store.value(verifiedKey(id)) as number | undefined) ?? null;

/** Returns when the archive was found damaged, or null. A successful verification or import clears the mark. */
export const getDamagedTime = ({ store }: Pick<Dependencies, 'store'>, id: string): number | null =>
  (store.value(damagedKey(id)) as number | undefined) ?? null;

/** Returns when the archive last passed a drill. Only a drill proves that it can be restored. */
export const getLastDrillTime = ({ store }: Pick<Dependencies, 'store'>, id: string): number | null =>
  getDrilledTime(store, id);
