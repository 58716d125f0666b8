// What the controller remembers of each archive store. Each location and each accepted disk has its own records.
import type { StoreMemory } from '../ports/archive-store.ts';
import { addFormerOrder, recordListedOrder } from './archive-order.ts';
import type { Repository } from './repository.ts';
import type { State } from './state.ts';
import { enterPlace, getStorePlace, toPlaceId, toStorePrefix } from './store-places.ts';

export const toCopyId = (replica: string, archive: string): string => `${replica}/${archive}`;

/** Returns when the archive was found damaged in that store, or null. */
export const findDamage = ({ archive }: State, id: string, replica?: string): number | null =>
  replica === undefined ? archive.damagedAtMs.get(id) : archive.copyDamagedAtMs.get(toCopyId(replica, id));

/** Lists the archives that the replica is known to have. */
export function listKnownCopies(state: State, replica: string): readonly string[] {
  const prefix = toCopyId(replica, '');
  return [...state.archive.replicaCopies.entries(prefix).keys()].map((id) => id.slice(prefix.length));
}

const listBelow = <T>(records: Repository<T>, prefix: string): ReadonlyMap<string, T> =>
  new Map([...records.entries(prefix)].map(([id, value]) => [id.slice(prefix.length), value]));

function deleteIfPresent<T>(records: Repository<T>, id: string): void {
  if (records.get(id) !== null) records.delete(id);
}

/** Here and below, `replica` is undefined for the main store. */
export function openStoreMemory(state: State, replica: string | undefined, location: string): StoreMemory {
  const { storeArchives, damagedBlobs, expectedArchives, archiveNeeds, archiveSnapshots, givenUpArchives } =
    state.archive;
  const getDisk = (): string | null => {
    const place = getStorePlace(state, replica);
    return place?.location === location ? place.disk : null;
  };
  const toId = (disk = getDisk() ?? ''): string => toPlaceId(replica, { location, disk });
  // The location is left out, because the blobs of a store that is being moved may arrive before its manifests.
  const toNeedsId = (archive: string): string => `${toStorePrefix(replica)}${getDisk() ?? ''} ${archive}`;
  /** Earlier versions kept no record of a store, but their other records name archives that it held. */
  const deriveArchives = (): readonly string[] => {
    if (storeArchives.entries(toStorePrefix(replica)).size > 0) return [];
    return replica === undefined
      ? state.stack.lastBackups.list().map(({ archive }) => archive)
      : listKnownCopies(state, replica);
  };
  const listArchives = (): readonly string[] => storeArchives.get(toId()) ?? deriveArchives();
  return {
    hasStoredBlobs: false,
    getDisk,
    addDisk: (disk) => storeArchives.put(toId(disk), []),
    enter: (disk, present) => enterPlace(state, replica, { location, disk }, present),
    listArchives(disk) {
      const own = storeArchives.get(toId(disk));
      // An empty mount point has no ID either, so it must not pass for a first disk that was left empty.
      return own !== null && (disk !== '' || own.length > 0) ? own : listArchives();
    },
    putArchives(archives) {
      if (storeArchives.get(toId())?.join() !== archives.join()) storeArchives.put(toId(), archives);
    },
    addOrder: (listed) => addFormerOrder(state, listed),
    putOrder: (listed) => recordListedOrder(state, replica, listed),
    listExpected: () => new Set(listBelow(expectedArchives, `${toId()} `).keys()),
    markExpected(archive, isExpected) {
      if (isExpected) expectedArchives.put(`${toId()} ${archive}`, true);
      else deleteIfPresent(expectedArchives, `${toId()} ${archive}`);
    },
    listNeeds: () => listBelow(archiveNeeds, toNeedsId('')),
    putNeeds(archive, needs, snapshots) {
      if (snapshots.length > 0) archiveSnapshots.put(toNeedsId(archive), snapshots, 'soon');
      archiveNeeds.put(toNeedsId(archive), needs, 'soon');
    },
    recallSnapshots: (archive) => archiveSnapshots.get(toNeedsId(archive)) ?? [],
    forgetArchive(archive) {
      // A store that was moved may return to its former location, without the archives that have expired meanwhile.
      const places = [...storeArchives.entries(toStorePrefix(replica)).keys()];
      const sameDisk = places.filter((place) => (/#([0-9a-f]{16})$/.exec(place)?.[1] ?? '') === (getDisk() ?? ''));
      for (const place of [toId(), ...sameDisk]) deleteIfPresent(expectedArchives, `${place} ${archive}`);
      deleteIfPresent(archiveNeeds, toNeedsId(archive));
      deleteIfPresent(archiveSnapshots, toNeedsId(archive));
      const remembered = listArchives();
      if (remembered.includes(archive))
        storeArchives.put(
          toId(),
          remembered.filter((other) => other !== archive),
        );
    },
    listGivenUp: () => new Set(givenUpArchives.get(toId())),
    putGivenUp: (archives) => givenUpArchives.put(toId(), archives),
    isBlobDamaged: (digest) => damagedBlobs.get(`${toId()} ${digest}`) !== null,
    markBlob(digest, isDamaged) {
      if (isDamaged) damagedBlobs.put(`${toId()} ${digest}`, true);
      else deleteIfPresent(damagedBlobs, `${toId()} ${digest}`);
    },
  };
}

/** Makes whatever is now at the store's location count as the store. */
export function forgetStore(
  { archive: { storeArchives, expectedArchives } }: State,
  replica: string | undefined,
): void {
  const prefix = toStorePrefix(replica);
  for (const id of expectedArchives.entries(prefix).keys()) expectedArchives.delete(id);
  // Leave an empty record, so that `deriveArchives` does not rebuild the store's list from the records of past backups.
  storeArchives.put(prefix, []);
  for (const id of storeArchives.entries(prefix).keys()) if (id !== prefix) storeArchives.delete(id);
}
