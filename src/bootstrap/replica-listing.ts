// Wraps a store so that the state knows its contents while it is not asked: the archives of a replica, through each copy
// and removal between two replications, and the stacks that have archives in the main store.
import { summarizeManifest } from '../adapters/archive/store-rules.ts';
import type { StoreIdentity } from '../adapters/archive/with-memory.ts';
import { readManifest } from '../core/archive/manifest.ts';
import type { ArchiveStore } from '../ports/archive-store.ts';
import { addListedStack, recordListedStacks } from '../state/listed-stacks.ts';
import type { State } from '../state/state.ts';
import { toCopyId } from '../state/store-memory.ts';

/** `store` must be a plain object, because its other methods are copied. */
export function withRecordedListing(
  store: ArchiveStore,
  state: State,
  { replica, location }: StoreIdentity,
): ArchiveStore {
  if (replica === undefined)
    return {
      ...store,
      async list() {
        const listed = await store.list();
        tryToRecord(() => recordListedStacks(state, location, listed));
        return listed;
      },
      async putManifest(bytes, signature) {
        const id = await store.putManifest(bytes, signature);
        tryToRecord(() => addListedStack(state, summarizeManifest(readManifest(bytes))));
        return id;
      },
    };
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
    // A full state disk must not make the store unusable. The next replication or listing corrects the records.
  }
}
