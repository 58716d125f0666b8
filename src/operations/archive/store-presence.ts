// Checks that an archive store is there, and starts afresh in place of one that is gone.

import { toStream } from '../../core/async/to-stream.ts';
import { ignoreCodes } from '../../core/fault.ts';
import type { ArchiveBackend, Replica } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import { forgetStore } from '../../state/store-memory.ts';
import { dropRecords } from '../../state/store-places.ts';
import type { Dependencies } from '../dependencies.ts';

/** An ID that no archive has. */
const NONEXISTENT_ARCHIVE_ID = '0'.repeat(64);

/** Returns the main store without its fallback to replicas. */
export const getMainStore = ({ own, store }: ArchiveBackend): ArchiveStore => own ?? store;

/** Requests a nonexistent archive, which throws if the store is gone or unreachable, or refuses access. */
export async function probeStore(store: ArchiveStore): Promise<void> {
  await store.manifest(NONEXISTENT_ARCHIVE_ID).catch(ignoreCodes('ARCHIVE_MISSING'));
}

/** Throws if the main store is already known to be unable to take a new archive. */
export async function probeMainStore({ archives, installation }: Dependencies): Promise<void> {
  if (!archives) return;
  if (archives.directory !== undefined) await installation?.assertDurable(archives.directory);
  await probeStore(getMainStore(archives));
}

/** Throws unless the store accepts a write. The blob has the wrong digest, so the store discards it again. */
export async function probeWrite(store: ArchiveStore, signal: AbortSignal): Promise<void> {
  const expected = { digest: NONEXISTENT_ARCHIVE_ID, sizeBytes: 1 };
  await store.putBlob(toStream(new Uint8Array(1)), signal, expected).catch(ignoreCodes('ARCHIVE_DAMAGED'));
}

/**
 * Accepts what is now at the location of a vanished store as the new store, and makes the lost backups or replica
 * copies due again. Returns false, and changes nothing, if the store has not vanished. `replica` is undefined for the
 * main store.
 */
export async function acceptStore(
  { state }: Dependencies,
  { store, losses }: Pick<Replica, 'store' | 'losses'>,
  replica: string | undefined,
): Promise<boolean> {
  if ((await store.list().catch(ignoreCodes('ARCHIVE_STORE_GONE'))) !== null) return false;
  // A replica's former disk stays known, because it may have its turn again.
  if (!(await losses?.addDisk())) forgetStore(state, replica);
  dropRecords(state, replica, new Set((await store.list()).map(({ id }) => id)));
  return true;
}
