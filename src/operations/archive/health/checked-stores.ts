// Lists the archive stores that are checked, and reads what the state knows about their health.
import type { StoreEncryption } from '../../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../../ports/archive-store.ts';
import type { StoreHealth } from '../../../ports/store-health.ts';
import type { StoreDamage } from '../../../state/records/store-check.ts';
import type { State } from '../../../state/state.ts';
import { toStoreId } from '../../../state/store-places.ts';
import type { Dependencies } from '../../dependencies.ts';
import { getMainStore } from '../store-presence.ts';

export interface CheckedStore {
  /** Undefined for the main store. */
  readonly replica: string | undefined;
  readonly store: ArchiveStore;
  readonly health: StoreHealth;
  readonly encryption: StoreEncryption | null;
}

/** The main store comes first. */
export function listCheckedStores({ archives }: Pick<Dependencies, 'archives'>): readonly CheckedStore[] {
  if (!archives) return [];
  const main = { ...archives, name: undefined, store: getMainStore(archives) };
  return [main, ...(archives.replicas ?? [])].flatMap(({ name, store, health, encryption = null }) =>
    health ? { replica: name, store, health, encryption } : [],
  );
}

export { toStoreId };

export const NOTHING_UNANNOUNCED: StoreDamage['unannounced'] = { files: [], archives: [] };

export const getStoreDamage = ({ archive }: State, replica: string | undefined): StoreDamage =>
  archive.storeDamage.get(toStoreId(replica)) ?? { archives: [], awaitedStacks: [], unannounced: NOTHING_UNANNOUNCED };

export function updateStoreDamage(state: State, replica: string | undefined, change: Partial<StoreDamage>): void {
  const before = getStoreDamage(state, replica);
  const after = { ...before, ...change };
  if (JSON.stringify(after) !== JSON.stringify(before)) state.archive.storeDamage.put(toStoreId(replica), after);
}

/** Whether damage has been found that no repair has been tried for. It does not contact the store. */
export async function hasUntreatedDamage(state: State, { replica, health }: CheckedStore): Promise<boolean> {
  const { files, archives } = getStoreDamage(state, replica).unannounced;
  return files.length + archives.length > 0 || (await health.hasNewDamage());
}

/** Whether the replica answers, but has lost all its archives or the keys to them. That is more than an outage. */
export function isReplicaLost({ archive }: State, replica: string): boolean {
  const check = archive.storeChecks.get(toStoreId(replica));
  const isCheckNewer = check !== null && check.endedAtMs >= (archive.replicatedAtMs.get(replica) ?? 0);
  const failures = [archive.replicaFailures.get(replica), isCheckNewer ? check.failure : null];
  return failures.some((failure) => failure?.code === 'ARCHIVE_STORE_GONE' || failure?.code === 'ARCHIVE_KEY_WRONG');
}
