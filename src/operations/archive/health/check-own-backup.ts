// Reads back the controller's newest backup of itself in one store, which is the one that a recovery would use.
import { ignoreCodes } from '../../../core/fault.ts';
import type { Dependencies } from '../../dependencies.ts';
import { BackupStore } from '../own-backup-store.ts';
import { noteDamage } from './review-store.ts';

/** A backup that is lost or reads wrong stays as it is, and a new one becomes due. */
export async function checkOwnBackup(
  { state, installation }: Dependencies,
  replica: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { selfBackup, backupCopies } = state.controller;
  const controller = selfBackup.get()?.id;
  if (!installation || controller === undefined) return;
  const place = installation.openPlaces(controller).find((candidate) => candidate.replica === replica);
  if (!place) return;
  const store = new BackupStore(place, installation.seal, controller);
  const copy = backupCopies.get(store.name);
  if (!copy?.mark || copy.id === undefined) return;
  if (await store.isIntact(copy.id, signal).catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED'))) return;
  noteDamage(state, replica, { files: [`the controller's own backup ${copy.id.slice(0, 12)}`], archives: [] });
  backupCopies.put(store.name, { ...(backupCopies.get(store.name) ?? copy), mark: '' });
}
