// Wraps a replica so that the state remembers its archives. Lists can then show the archives that only a replica has
// without contacting it, which may be slow, cost money or wake a disk.
import { summarizeManifest } from '../adapters/archive/store-rules.ts';
import { readManifest } from '../core/archive/manifest.ts';
import type { ArchiveStore } from '../ports/archive-store.ts';
import type { State } from '../state/state.ts';
import { toCopyId } from '../state/store-memory.ts';

/** `store` must be a plain object, because its other methods are copied. The main store is returned as it is. */
export function withRecordedListing(store: ArchiveStore, state: State, replica: string | undefined): ArchiveStore {
  if (replica === undefined) return store;
  const { replicaEntries } = state.archive;
  return {
    ...store,
    async list() {
      // The records are read first, so that an archive which is copied during the listing is not taken for gone.
      const unseen = new Set(replicaEntries.ids().filter((id) => id.startsWith(toCopyId(replica, ''))));
      const listed = await store.list();
      tryToRecord(() => {
        for (const entry of listed.filter(({ kind }) => kind !== 'damaged')) {
          const id = toCopyId(replica, entry.id);
          if (!unseen.delete(id)) replicaEntries.put(id, entry, 'soon');
        }
        for (const id of unseen) replicaEntries.delete(id);
      });
      return listed;
    },
    async putManifest(bytes, signature) {
      const id = await store.putManifest(bytes, signature);
      tryToRecord(() => replicaEntries.put(toCopyId(replica, id), summarizeManifest(readManifest(bytes)), 'soon'));
      return id;
    },
    async remove(id) {
      const existed = await store.remove(id);
      tryToRecord(() => replicaEntries.delete(toCopyId(replica, id)));
      return existed;
    },
  };
}

function tryToRecord(write: () => void): void {
  try {
    write();
  } catch {
    // A full state disk must not make the replica unusable. The next listing corrects the records.
  }
}
