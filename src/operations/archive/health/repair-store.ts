// Repairs the damaged archives of one store from the other stores. Only a new inspection clears an archive's mark.
import { Fault } from '../../../core/fault.ts';
import type { ArchiveDamage, StoreInspection } from '../../../ports/store-health.ts';
import { findDamage } from '../../../state/store-memory.ts';
import type { Dependencies } from '../../dependencies.ts';
import { fetchFromReplica, PER_ARCHIVE_ERRORS } from '../repair-archives.ts';
import { type CheckedStore, getStoreDamage, listCheckedStores } from './checked-stores.ts';
import { reviewStore } from './review-store.ts';

/** Two damaged copies may have lost different data. Only a few are tried, because a failure is costly. */
const MAX_FAILURES_OF_DAMAGED_SOURCE = 3;

/** Throws the first outage of a store, after it has repaired what it can from the others. */
export async function repairStore(
  deps: Dependencies,
  target: CheckedStore,
  found: StoreInspection,
  signal: AbortSignal,
): Promise<void> {
  const isMain = target.replica === undefined;
  const outages: Fault[] = [];
  let inspection = found;
  for (const source of listCheckedStores(deps).filter(({ replica }) => replica !== target.replica))
    try {
      if (isMain && (await fetchVanished(deps, source, inspection.vanished, signal)))
        inspection = await reviewStore(deps, target, signal);
      if (inspection.damaged.length > 0) inspection = await repairFrom(deps, { source, target }, inspection, signal);
    } catch (error) {
      if (signal.aborted || !(error instanceof Fault)) throw error;
      outages.push(error);
    }
  if (outages[0]) throw outages[0];
}

/** Returns whether any archive has come back. */
async function fetchVanished(
  deps: Dependencies,
  { replica: name, store }: CheckedStore,
  ids: readonly string[],
  signal: AbortSignal,
): Promise<boolean> {
  let hasFetched = false;
  for (const id of ids)
    if (name !== undefined && (await succeeds(fetchFromReplica(deps, { name, store }, id, signal)))) hasFetched = true;
  return hasFetched;
}

async function repairFrom(
  deps: Dependencies,
  { source, target }: { readonly source: CheckedStore; readonly target: CheckedStore },
  found: StoreInspection,
  signal: AbortSignal,
): Promise<StoreInspection> {
  const { state } = deps;
  const offered = new Set((await source.store.list()).map(({ id }) => id));
  // A repaired manifest may name data that is lost too, so an archive gets one attempt for each kind of damage.
  const toAttempt = ({ id, hasDamagedManifest }: ArchiveDamage): string => `${id} ${hasDamagedManifest}`;
  const attempts = new Set<string>();
  let failures = 0;
  const isWorthTrying = (damage: ArchiveDamage): boolean => {
    if (!offered.has(damage.id) || attempts.has(toAttempt(damage))) return false;
    if (findDamage(state, damage.id, source.replica) === null) return true;
    const isNew = getStoreDamage(state, target.replica).unannounced.archives.includes(damage.id);
    return isNew && failures < MAX_FAILURES_OF_DAMAGED_SOURCE;
  };
  const repair = async (damage: ArchiveDamage): Promise<void> => {
    const manifest = await source.store.manifest(damage.id);
    deps.archives!.check(manifest.bytes, manifest.signature);
    await target.health.repair(damage, manifest, source.store, signal);
  };
  let inspection = found;
  // Archives share data, so the first repair often mends them all. The batches grow in case it does not.
  for (let size = 1; ; size *= 2) {
    const batch = inspection.damaged.filter(isWorthTrying).slice(0, size);
    if (batch.length === 0) return inspection;
    for (const damage of batch) {
      attempts.add(toAttempt(damage));
      if (!(await succeeds(repair(damage)))) failures++;
    }
    inspection = await reviewStore(deps, target, signal);
  }
}

/** Returns false if the source's copy of the archive is of no use, and throws any other error. */
async function succeeds(work: Promise<unknown>): Promise<boolean> {
  try {
    await work;
    return true;
  } catch (error) {
    if (error instanceof Fault && PER_ARCHIVE_ERRORS.has(error.code)) return false;
    throw error;
  }
}
