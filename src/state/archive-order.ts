// Remembers how far the order of archives has come, so that a new archive follows all others whatever the clock says.
import { getOrderMs, placeAfter } from '../core/archive/order.ts';
import type { ArchiveStoreEntry } from '../ports/archive-store.ts';
import type { Clock } from '../ports/clock.ts';
import { formatBackupRunMessage } from './codecs/backup-run-message.ts';
import type { State } from './state.ts';
import { toStoreId } from './store-places.ts';

/** The ID in `highestOrderMs` for what this controller has made itself. The other IDs name stores. */
const OWN = 'own';

export const getHighestOrderMs = (state: State): number => Math.max(0, ...state.archive.highestOrderMs.list());

function raiseOrder({ archive: { highestOrderMs } }: State, id: string, orderMs: number): void {
  if (orderMs > (highestOrderMs.get(id) ?? -1)) highestOrderMs.put(id, orderMs);
}

export const raiseOwnOrder = (state: State, orderMs: number): void => raiseOrder(state, OWN, orderMs);

/** Returns the date and the order of an archive that is made now, or of a restore that ends now. */
export function takeNextOrder({
  state,
  clock,
}: {
  readonly state: State;
  readonly clock: Clock;
}): ReturnType<typeof placeAfter> {
  const next = placeAfter(getHighestOrderMs(state), clock.nowMs());
  raiseOwnOrder(state, getOrderMs(next));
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

/** Adds to a listing the order of the backups that an earlier release dated wrongly. */
export function addFormerOrder(state: State, listed: readonly ArchiveStoreEntry[]): readonly ArchiveStoreEntry[] {
  const former = state.archive.formerOrderMs.get() ?? {};
  return listed.map((entry) => {
    const orderMs = former[formatBackupRunMessage(entry.id)];
    return entry.kind === 'archive' && orderMs !== undefined ? { orderMs, ...entry } : entry;
  });
}
