// Follows which place and disk answers to the name of an archive store. Many records are stored under that name alone,
// so they are set aside while another place or disk answers, and come back with their own.
import type { StorePlace } from '../ports/archive-store.ts';
import type { Repository, ValueStore } from './repository.ts';
import type { State } from './state.ts';

/** Returns the ID of the store's records in the state. Here and below, `replica` is undefined for the main store. */
export const toStoreId = (replica: string | undefined): string =>
  replica === undefined ? 'main' : `replica:${replica}`;

export const toStorePrefix = (replica: string | undefined): string => `${toStoreId(replica)} `;

export const toPlaceId = (replica: string | undefined, { location, disk }: StorePlace): string =>
  toStorePrefix(replica) + location + (disk && `#${disk}`);

export const getStorePlace = (state: State, replica: string | undefined): StorePlace | null =>
  state.archive.storePlaces.get(toStoreId(replica));

/** Whether `backups accept` has added a disk to the replica, so that another disk may answer at any time. */
export function hasSeveralDisks(state: State, replica: string): boolean {
  const place = getStorePlace(state, replica);
  return place !== null && state.archive.storeArchives.entries(`${toStorePrefix(replica)}${place.location}#`).size > 0;
}

/** Records that `place` answers now. `present` are the IDs of its archives, which matter only for the main store. */
export function enterPlace(
  state: State,
  replica: string | undefined,
  place: StorePlace,
  present: ReadonlySet<string> = new Set(),
): void {
  const { storePlaces, setAsideRecords } = state.archive;
  const former = getStorePlace(state, replica);
  if (former?.location === place.location && former.disk === place.disk) return;
  const toShelf = (owner: StorePlace, { prefix }: Repository<unknown>): string =>
    `${toPlaceId(replica, owner)}\n${prefix}`;
  state.updateValues((transaction) => {
    storePlaces.within(transaction).put(toStoreId(replica), place);
    if (former === null) return;
    const shelves = setAsideRecords.within(transaction);
    // A last backup that a replica has can still be restored.
    const reachable = present.union(new Set(state.archive.replicaCopies.ids().map((id) => id.slice(-64))));
    for (const selection of selectRecords(state, replica, reachable)) {
      const records = selection.records.within(transaction);
      for (const id of selection.ids) {
        shelves.put(toShelf(former, records) + id, records.get(id));
        records.delete(id);
      }
      bringBack(shelves, toShelf(place, records), records);
    }
    makeCopiesDue(state, transaction, replica);
  });
}

function bringBack(shelves: Repository<unknown>, shelf: string, records: Repository<unknown>): void {
  for (const [shelvedId, value] of shelves.entries(shelf)) {
    const id = shelvedId.slice(shelf.length);
    if (records.get(id) === null) records.put(id, value);
    shelves.delete(shelvedId);
  }
}

/** Deletes what the state says about a store that was lost, and whose location now has only the archives `present`. */
export function dropRecords(state: State, replica: string | undefined, present: ReadonlySet<string>): void {
  state.updateValues((transaction) => {
    for (const { records, ids } of selectRecords(state, replica, present))
      for (const id of ids) records.within(transaction).delete(id);
    makeCopiesDue(state, transaction, replica);
  });
}

/** Returns the store's name in messages, which is also the ID of its record of the controller's own backup. */
export const describeStore = (replica: string | undefined): string =>
  replica === undefined ? 'the main store' : `replica ${replica}`;

/** A failure stays, so that its end is announced, but the next attempt need not wait. */
function makeCopiesDue({ archive, controller }: State, transaction: ValueStore, replica: string | undefined): void {
  const copies = controller.backupCopies.within(transaction);
  const copy = copies.get(describeStore(replica));
  if (copy?.failing) copies.put(describeStore(replica), { ...copy, mark: '', failing: { ...copy.failing, nextMs: 0 } });
  else copies.delete(describeStore(replica));
  if (replica === undefined) return;
  const failing = archive.replicaFailures.get(replica);
  if (failing) archive.replicaFailures.within(transaction).put(replica, { ...failing, nextMs: 0 });
}

interface Selection {
  readonly records: Repository<unknown>;
  readonly ids: readonly string[];
}

const selectOne = (records: Repository<unknown>, id: string): Selection => ({
  records,
  ids: records.get(id) === null ? [] : [id],
});

/** Selects the records that describe the store's content. */
function selectRecords(
  { archive, stack }: State,
  replica: string | undefined,
  present: ReadonlySet<string>,
): readonly Selection[] {
  const common = [
    selectOne(archive.storeChecks, toStoreId(replica)),
    selectOne(archive.storeSamples, toStoreId(replica)),
    selectOne(archive.unfreedSpace, `${replica ?? ''}/`),
  ];
  if (replica === undefined) {
    const selectAbsent = (records: Repository<{ readonly archive: string }>): Selection => ({
      records,
      ids: [...records.entries()].flatMap(([name, last]) => (present.has(last.archive) ? [] : name)),
    });
    return [...common, selectAbsent(stack.lastBackups), selectAbsent(stack.lastPassedDrills)];
  }
  const single = [archive.replicatedAtMs, archive.replicaOnlyIds, archive.replicaSkips, archive.replicaPrunes];
  const nested = [archive.replicaCopies, archive.replicaEntries, archive.copyDamagedAtMs, archive.replicaRetention];
  return [
    ...common,
    selectOne(archive.storeDamage, toStoreId(replica)),
    ...single.map((records) => selectOne(records, replica)),
    ...nested.map((records) => ({ records, ids: [...records.entries(`${replica}/`).keys()] })),
  ];
}
