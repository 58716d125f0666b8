// Remembers which stacks have archives in the main store, so that a new stack need not wait while that store is down.
import type { ArchiveStoreEntry } from '../ports/archive-store.ts';
import type { State } from './state.ts';

/** A manifest with one of these faults was read, and no later attempt would restore anything from it. */
const UNUSABLE: readonly string[] = ['ARCHIVE_DAMAGED', 'ARCHIVE_INVALID', 'ARCHIVE_HOSTILE'];

/** Lists the archives whose manifest could not be read. Each of them may belong to any stack. */
export const listUnreadArchives = (
  listed: readonly ArchiveStoreEntry[],
): readonly Extract<ArchiveStoreEntry, { kind: 'damaged' }>[] =>
  listed.flatMap((entry) => (entry.kind === 'damaged' && !UNUSABLE.includes(entry.code) ? entry : []));

/** Ignores a listing that leaves the owner of an archive open. */
export function recordListedStacks({ archive }: State, location: string, listed: readonly ArchiveStoreEntry[]): void {
  if (listUnreadArchives(listed).length > 0) return;
  const stacks = [...new Set(listed.flatMap((entry) => (entry.kind === 'archive' ? entry.stack : [])))].sort();
  const record = { location, stacks };
  if (JSON.stringify(archive.listedStacks.get()) !== JSON.stringify(record)) archive.listedStacks.put(record);
}

/** Call this for each new archive of the main store, because an imported one may belong to a stack that is not deployed. */
export function addListedStack({ archive: { listedStacks } }: State, entry: ArchiveStoreEntry): void {
  const record = listedStacks.get();
  if (record && entry.kind === 'archive' && !record.stacks.includes(entry.stack))
    listedStacks.put({ ...record, stacks: [...record.stacks, entry.stack].sort() });
}

/** Whether this controller has listed the main store at that location, and last saw no archive of the stack there. */
export function wasListedWithout({ archive }: State, location: string | undefined, stack: string): boolean {
  const record = archive.listedStacks.get();
  return record !== null && record.location === location && !record.stacks.includes(stack);
}
