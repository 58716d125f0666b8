// Records which archives are verified or damaged in each store, so that retention never keeps a damaged archive instead
// of a good one, and replication repairs it. Throughout, `replica` is undefined for the main store.
import { listManifestBlobs, readManifest } from '../../core/archive/manifest.ts';
import { ignoreCodes } from '../../core/fault.ts';
import type { ArchiveIntegrity, ArchiveStore, OnBlobBytes } from '../../ports/archive-store.ts';
import type { State } from '../../state/state.ts';
import { findDamage, toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';

export function clearDamage({ archive }: State, id: string, replica?: string): void {
  if (replica === undefined) archive.damagedAtMs.delete(id);
  else archive.copyDamagedAtMs.delete(toCopyId(replica, id));
}

export function markDamaged(state: State, id: string, atMs: number, replica: string | undefined): void {
  if (replica === undefined) {
    state.archive.damagedAtMs.put(id, atMs);
    withdrawVerification(state, id);
  } else {
    state.archive.copyDamagedAtMs.put(toCopyId(replica, id), atMs);
    state.archive.replicaCopies.delete(toCopyId(replica, id));
  }
}

/** Reads the archive in one store. Marks it if it is damaged, and otherwise clears its mark. */
export async function verifyAndRecord(
  { state, clock }: Pick<Dependencies, 'state' | 'clock'>,
  store: ArchiveStore,
  id: string,
  signal: AbortSignal,
  replica?: string,
  { isFull = false, onBytes }: { readonly isFull?: boolean; readonly onBytes?: OnBlobBytes } = {},
): Promise<ArchiveIntegrity> {
  // Verify a damaged archive in full, because a sample could miss the damage and then clear the archive's mark.
  const depth = isFull || findDamage(state, id, replica) !== null ? 'full' : 'sample';
  const integrity = await store.verify(id, signal, depth, onBytes);
  if (integrity.wrong.length === 0) clearDamage(state, id, replica);
  else await markAffectedArchives(state, store, id, integrity.wrong, clock.nowMs(), replica);
  return integrity;
}

/**
 * Marks the archive as damaged, along with every archive in `store` that shares a damaged blob. Throws if a manifest
 * cannot be read, because that archive may be affected too.
 */
export async function markAffectedArchives(
  state: State,
  store: Pick<ArchiveStore, 'list' | 'manifest'>,
  id: string,
  damagedBlobs: ArchiveIntegrity['wrong'],
  atMs: number,
  replica?: string,
): Promise<void> {
  // Mark this archive first, because listing the others may fail.
  markDamaged(state, id, atMs, replica);
  const entries = await store.list();
  // Damage in an archive that only a replica has does not affect the primary store.
  if (!entries.some((entry) => entry.id === id)) return;
  const digests = new Set(damagedBlobs.map((blob) => blob.digest));
  const affected: string[] = [];
  for (const entry of entries) {
    if (digests.has(entry.id)) affected.push(entry.id);
    if (entry.kind !== 'archive') continue;
    // The archive may have been removed in the meantime, and the store lists a damaged one anyway.
    const stored = await store.manifest(entry.id, 'cached').catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED'));
    const parsed = stored && readManifest(stored.bytes);
    if (parsed?.kind !== 'archive' || !listManifestBlobs(parsed).some((blob) => digests.has(blob.digest))) continue;
    affected.push(entry.id);
    if (
      replica === undefined &&
      parsed.manifest.payloads.some(({ blob, restic }) => restic && digests.has(blob.digest))
    )
      state.archive.resticDamagedAtMs.put(entry.stack, atMs);
  }
  for (const affectedId of affected) markDamaged(state, affectedId, atMs, replica);
}

/** The archive no longer shows as drilled or verified. Retention remembers that it was, because the trouble may pass. */
export function withdrawVerification({ archive }: State, id: string): void {
  const former = archive.formerProofs.get(id);
  const wasDrilled = former?.wasDrilled === true || archive.drilledAtMs.get(id) !== null;
  const wasVerified = former?.wasVerified === true || archive.verifiedAtMs.get(id) !== null;
  if (wasDrilled || wasVerified) archive.formerProofs.put(id, { wasDrilled, wasVerified });
  archive.verifiedAtMs.delete(id);
  archive.drilledAtMs.delete(id);
}

export function clearVerification(state: State, id: string): void {
  state.archive.formerProofs.delete(id);
  state.archive.verifiedAtMs.delete(id);
  state.archive.drilledAtMs.delete(id);
}
