// Remembers how far the order of archives has come, so that a new archive follows all others whatever the clock says.
import { getOrderMs, placeAfter } from '../core/archive/order.ts';
import { isInFuture } from '../core/status/stored-times.ts';
import type { ArchiveStoreEntry } from '../ports/archive-store.ts';
import type { Clock } from '../ports/clock.ts';
import type { StateStore } from '../ports/store.ts';
import { formatBackupRunMessage } from './codecs/backup-run-message.ts';
import type { State } from './state.ts';

/** The ID in `highestOrderMs` for what this controller has made itself. The other IDs name stores. */
const OWN = 'own';

const toStoreId = (replica: string | undefined): string => (replica === undefined ? 'main' : `replica:${replica}`);

export const getHighestOrderMs = (state: State): number => Math.max(0, ...state.archive.highestOrderMs.list());

function raiseOrder({ archive: { highestOrderMs } }: State, id: string, orderMs: number): void {
  if (orderMs > (highestOrderMs.get(id) ?? -1)) highestOrderMs.put(id, orderMs);
}

/** Returns the date and the order of an archive that is made now, or of a restore that ends now. */
export function takeNextOrder({
  state,
  clock,
}: {
  readonly state: State;
  readonly clock: Clock;
}): ReturnType<typeof placeAfter> {
  const next = placeAfter(getHighestOrderMs(state), clock.nowMs());
  raiseOrder(state, OWN, getOrderMs(next));
  return next;
}

export const isMainOrderKnown = (state: State): boolean =>
  state.archive.highestOrderMs.get(toStoreId(undefined)) !== null;

/** Makes new archives follow those of a store's listing, which another host or an earlier release may have made. */
export function recordListedOrder(
  state: State,
  replica: string | undefined,
  listed: readonly ArchiveStoreEntry[],
): void {
  let highestMs = 0;
  for (const entry of listed) if (entry.kind !== 'damaged') highestMs = Math.max(highestMs, getOrderMs(entry));
  raiseOrder(state, toStoreId(replica), highestMs);
}

/**
 * Finds the backups that an earlier release made after the clock was set back. Their manifests record no order, but the
 * history of runs does. It searches only once.
 */
export function recordFormerOrder({
  state,
  store,
}: {
  readonly state: State;
  readonly store: Pick<StateStore, 'runs'>;
}): void {
  if (state.archive.formerOrderMs.get() !== null) return;
  const found: Record<string, number> = {};
  let latestStartMs = 0;
  let highestMs = 0;
  for (const run of store.runs({ outcome: 'succeeded', operations: ['backup'] }).toReversed()) {
    if (isInFuture(latestStartMs, run.endedAtMs)) found[run.message] = ++highestMs;
    latestStartMs = Math.max(latestStartMs, run.startedAtMs);
    highestMs = Math.max(highestMs, run.endedAtMs);
  }
  raiseOrder(state, OWN, highestMs);
  state.archive.formerOrderMs.put(found);
}

/** Adds to a listing the order that `recordFormerOrder` has found. */
export function addFormerOrder(state: State, listed: readonly ArchiveStoreEntry[]): readonly ArchiveStoreEntry[] {
  const former = state.archive.formerOrderMs.get() ?? {};
  return listed.map((entry) => {
    const orderMs = former[formatBackupRunMessage(entry.id)];
    return entry.kind === 'archive' && orderMs !== undefined ? { orderMs, ...entry } : entry;
  });
}
