// Wraps a replica so that the state's list of its archives follows each copy and removal between two replications.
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
    removeMany: (ids, observer) =>
      store.removeMany(ids, {
        ...observer,
        onRemoved(id, existed) {
          tryToRecord(() => replicaEntries.delete(toCopyId(replica, id)));
          observer.onRemoved(id, existed);
        },
      }),
  };
}

function tryToRecord(write: () => void): void {
  try {
    write();
  } catch {
    // A full state disk must not make the replica unusable. The next replication corrects the records.
  }
}
