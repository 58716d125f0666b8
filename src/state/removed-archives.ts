// Remembers which archives were taken out of the main store on purpose, for as long as a replica keeps them. Lists can
// then tell them from the archives that the main store has lost.
import type { ArchiveStoreEntry } from '../ports/archive-store.ts';
import type { State } from './state.ts';
import { listKnownCopies } from './store-memory.ts';

export interface MainListing {
  readonly ids: ReadonlySet<string>;
  readonly startedAtMs: number;
}

/**
 * Works out the removals of versions up to 0.4.0, which recorded none. A removal has always deleted the backup's
 * duration, whereas a loss leaves it.
 */
export function adoptEarlierRemovals(
  state: State,
  replica: string,
  copies: readonly ArchiveStoreEntry[],
  main: MainListing,
): void {
  const { replicatedAtMs, removalsAdopted, backupDurationMs, removedAtMs } = state.archive;
  if (removalsAdopted.get(replica)) return;
  // An empty main store is a new one, and a replica that was never written to has only archives from elsewhere.
  if (main.ids.size > 0 && replicatedAtMs.get(replica) !== null)
    for (const { id } of copies)
      if (!main.ids.has(id) && backupDurationMs.get(id) === null) removedAtMs.put(id, main.startedAtMs, 'soon');
  removalsAdopted.put(replica, true);
}

/** Forgets the archives that are back in the main store, and those that no replica has any more. */
export function forgetEndedRemovals(state: State, replicas: readonly string[], main: MainListing): void {
  const { removedAtMs, replicaOnlyIds } = state.archive;
  const kept = new Set(
    replicas.flatMap((name) => [...(replicaOnlyIds.get(name) ?? []), ...listKnownCopies(state, name)]),
  );
  // The listing may still have an archive that was removed after it began.
  for (const [id, atMs] of removedAtMs.entries())
    if (atMs < main.startedAtMs && (main.ids.has(id) || !kept.has(id))) removedAtMs.delete(id);
}
