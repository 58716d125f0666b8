// Checks and repairs the archive stores now, or tells how their last checks ended.
import { checkStores } from '../../operations/archive/health/check-stores.ts';
import { getStoreDamage, listCheckedStores, toStoreId } from '../../operations/archive/health/checked-stores.ts';
import { requireReplica } from '../../operations/archive/replicate.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { StoreCheck } from '../../state/records/store-check.ts';
import type { State } from '../../state/state.ts';
import { findDamage } from '../../state/store-memory.ts';
import type { Call } from '../call.ts';
import type { StoreInput } from './list.ts';

export interface StoreCheckResult extends Pick<StoreCheck, 'count' | 'failure'> {
  /** Null for the main store. */
  readonly replica: string | null;
  /** The times are null until a check has ended. */
  readonly startedAtMs: number | null;
  readonly endedAtMs: number | null;
  /** How much the last sample has read, and how much the store held then. */
  readonly readBytes: number;
  readonly storedBytes: number;
  /** The IDs of the archives that the store cannot return. */
  readonly damaged: readonly string[];
}

export async function checkArchiveStores(
  { deps }: OperationContext,
  { store, showsLast }: StoreInput & { readonly showsLast: boolean },
  { signal, note }: Call,
): Promise<readonly StoreCheckResult[]> {
  if (store !== undefined) requireReplica(deps, store);
  const stores = listCheckedStores(deps).filter(({ replica }) => store === undefined || replica === store);
  if (!showsLast)
    await checkStores(deps, stores, {
      signal,
      sample: 'always',
      onDamage: ({ message }) => note(`warning: ${message}`),
    });
  return stores.map(({ replica }) => describeCheck(deps.state, replica));
}

function describeCheck(state: State, replica: string | undefined): StoreCheckResult {
  const check = state.archive.storeChecks.get(toStoreId(replica));
  const { readBytes = 0, storedBytes = 0 } = state.archive.storeSamples.get(toStoreId(replica)) ?? {};
  return {
    replica: replica ?? null,
    ...(check ?? { count: 0, startedAtMs: null, endedAtMs: null, failure: null }),
    readBytes,
    storedBytes,
    damaged: getStoreDamage(state, replica).archives.filter((id) => findDamage(state, id, replica) !== null),
  };
}
