// Remembers the archives of each replica. Lists can then show those that only a replica has without contacting it,
// which may be slow, cost money or wake a disk.
import { isDeepStrictEqual } from 'node:util';
import type { ArchiveStoreEntry } from '../ports/archive-store.ts';
import type { State } from './state.ts';
import { toCopyId } from './store-memory.ts';

/** Writes only what has changed, because a replica may hold years of archives. */
export function recordReplicaEntries(state: State, replica: string, listed: readonly ArchiveStoreEntry[]): void {
  const { replicaEntries } = state.archive;
  const unseen = new Set(replicaEntries.ids().filter((id) => id.startsWith(toCopyId(replica, ''))));
  for (const entry of listed.filter(({ kind }) => kind !== 'damaged')) {
    const id = toCopyId(replica, entry.id);
    // An earlier release remembered fewer fields of an archive.
    if (!unseen.delete(id) || !isDeepStrictEqual(replicaEntries.get(id), entry)) replicaEntries.put(id, entry, 'soon');
  }
  for (const id of unseen) replicaEntries.delete(id);
}
