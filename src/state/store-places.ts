// Follows which place and disk answers to the name of an archive store. Many records are stored under that name alone,
// so they are set aside while another place or disk answers, and come back with their own.
import type { StorePlace } from '../ports/archive-store.ts';
import type { ValueStore } from './repository.ts';
import type { State } from './state.ts';

/** Here and below, `replica` is undefined for the main store. */
const toName = (replica: string | undefined): string => (replica === undefined ? 'main' : `replica:${replica}`);

export const toStorePrefix = (replica: string | undefined): string => `${toName(replica)} `;

export const toPlaceId = (replica: string | undefined, { location, disk }: StorePlace): string =>
  toStorePrefix(replica) + location + (disk && `#${disk}`);

export const getStorePlace = (state: State, replica: string | undefined): StorePlace | null =>
  state.archive.storePlaces.get(toName(replica));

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
  const toShelf = (owner: StorePlace): string => `${setAsideRecords.prefix}${toPlaceId(replica, owner)}\n`;
  state.updateValues((values) => {
    values.putValue(storePlaces.prefix + toName(replica), place);
    if (former === null) return;
    // A last backup that a replica has can still be restored.
    const reachable = present.union(new Set(state.archive.replicaCopies.ids().map((id) => id.slice(-64))));
    for (const [key, value] of takeRecords(state, values, replica, reachable))
      values.putValue(toShelf(former) + key, value);
    for (const [shelved, value] of values.values(toShelf(place))) {
      const key = shelved.slice(toShelf(place).length);
      if ((values.value(key) ?? null) === null) values.putValue(key, value);
      values.deleteValue(shelved);
    }
  });
}

/** Deletes what the state says about a store that was lost, and whose location now has only the archives `present`. */
export function dropRecords(state: State, replica: string | undefined, present: ReadonlySet<string>): void {
  state.updateValues((values) => takeRecords(state, values, replica, present));
}

/** Removes and returns the records that describe the store's content. That makes copies, checks and backups due. */
function takeRecords(
  state: State,
  values: ValueStore,
  replica: string | undefined,
  present: ReadonlySet<string>,
): ReadonlyMap<string, unknown> {
  const { storeChecks, storeSamples, unfreedSpace, replicaFailures } = state.archive;
  const keys = [
    storeChecks.prefix + toName(replica),
    storeSamples.prefix + toName(replica),
    `${unfreedSpace.prefix}${replica ?? ''}/`,
    ...(replica === undefined ? listMainKeys(state, present) : listReplicaKeys(state, values, replica)),
  ];
  const taken = new Map<string, unknown>();
  for (const key of keys) {
    const value = values.value(key) ?? null;
    if (value !== null) taken.set(key, value);
    values.deleteValue(key);
  }
  // A failure stays, so that its end is announced, but the next attempt need not wait.
  const failing = replica === undefined ? null : replicaFailures.get(replica);
  if (failing) values.putValue(replicaFailures.prefix + replica, { ...failing, nextMs: 0 });
  const copyKey = state.controller.backupCopies.prefix + describeStore(replica);
  const copy = state.controller.backupCopies.get(describeStore(replica));
  if (copy?.failing) values.putValue(copyKey, { ...copy, mark: '', failing: { ...copy.failing, nextMs: 0 } });
  else values.deleteValue(copyKey);
  return taken;
}

/** Returns the store's name in messages, which is also the ID of its record of the controller's own backup. */
export const describeStore = (replica: string | undefined): string =>
  replica === undefined ? 'the main store' : `replica ${replica}`;

function listMainKeys({ stack }: State, present: ReadonlySet<string>): readonly string[] {
  const keys: string[] = [];
  for (const records of [stack.lastBackups, stack.lastPassedDrills])
    for (const [name, { archive }] of records.entries()) if (!present.has(archive)) keys.push(records.prefix + name);
  return keys;
}

function listReplicaKeys({ archive }: State, values: ValueStore, replica: string): readonly string[] {
  const single = [archive.replicatedAtMs, archive.replicaOnlyIds, archive.replicaSkips, archive.replicaPrunes];
  const nested = [archive.replicaCopies, archive.replicaEntries, archive.copyDamagedAtMs, archive.replicaRetention];
  return [
    archive.storeDamage.prefix + toName(replica),
    ...single.map(({ prefix }) => prefix + replica),
    ...nested.flatMap(({ prefix }) => values.valueKeys(`${prefix}${replica}/`)),
  ];
}
