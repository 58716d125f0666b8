// What the controller remembers of each archive store. A store is known by its name and location together, so one that
// the settings have moved starts afresh.
import type { StoreMemory } from '../ports/archive-store.ts';
import { addFormerOrder, recordListedOrder } from './archive-order.ts';
import type { State } from './state.ts';

/** Here and below, `replica` is undefined for the main store. */
const toPrefix = (replica: string | undefined): string => (replica === undefined ? 'main ' : `replica:${replica} `);

export const toCopyId = (replica: string, archive: string): string => `${replica}/${archive}`;

/** Lists the archives that the replica is known to have. */
export function listKnownCopies(state: State, replica: string): readonly string[] {
  const prefix = toCopyId(replica, '');
  return [...state.archive.replicaCopies.entries(prefix).keys()].map((id) => id.slice(prefix.length));
}

export function openStoreMemory(state: State, replica: string | undefined, location: string): StoreMemory {
  const { storeArchives, damagedBlobs, expectedArchives } = state.archive;
  const id = toPrefix(replica) + location;
  /** Earlier versions kept no record of a store, but their other records name archives that it held. */
  const deriveArchives = (): readonly string[] => {
    if (storeArchives.entries(toPrefix(replica)).size > 0) return [];
    return replica === undefined
      ? state.stack.lastBackups.list().map(({ archive }) => archive)
      : listKnownCopies(state, replica);
  };
  const isBlobDamaged = (digest: string): boolean => damagedBlobs.get(`${id} ${digest}`) !== null;
  return {
    listArchives: () => storeArchives.get(id) ?? deriveArchives(),
    putArchives(archives) {
      if (storeArchives.get(id)?.join() !== archives.join()) storeArchives.put(id, archives);
    },
    addOrder: (listed) => addFormerOrder(state, listed),
    putOrder: (listed) => recordListedOrder(state, replica, listed),
    listExpected: () => new Set([...expectedArchives.entries(`${id} `).keys()].map((key) => key.slice(id.length + 1))),
    markExpected(archive, isExpected) {
      const key = `${id} ${archive}`;
      if (isExpected) expectedArchives.put(key, true);
      else if (expectedArchives.get(key) !== null) expectedArchives.delete(key);
    },
    isBlobDamaged,
    markBlob(digest, isDamaged) {
      if (isDamaged) damagedBlobs.put(`${id} ${digest}`, true);
      else if (isBlobDamaged(digest)) damagedBlobs.delete(`${id} ${digest}`);
    },
  };
}

/** Makes whatever is now at the store's location count as the store. */
export function forgetStore(
  { archive: { storeArchives, expectedArchives } }: State,
  replica: string | undefined,
): void {
  const prefix = toPrefix(replica);
  for (const id of expectedArchives.entries(prefix).keys()) expectedArchives.delete(id);
  // Leave an empty record, so that `deriveArchives` does not rebuild the store's list from the records of past backups.
  storeArchives.put(prefix, []);
  for (const id of storeArchives.entries(prefix).keys()) if (id !== prefix) storeArchives.delete(id);
}
