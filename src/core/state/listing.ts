// The files of one commit, by path and object ID.

export interface TreeEntry {
  /** Path from the repository's root, with `/`. */
  readonly path: string;
  readonly mode: '100644' | '100755' | '120000' | '160000';
  readonly oid: string;
  /** A host file that an archive brought into a synthetic commit. Its content is private. */
  readonly isSealed?: boolean;
  /** Marks a sealed secret or config that the stack mounts in place of the file at its absolute path. */
  readonly isMounted?: true;
}

export interface Listing {
  readonly commit: string;
  /** Blobs, links and submodules, sorted by path (byte order). */
  readonly entries: readonly TreeEntry[];
  /** Tree IDs by folder path. The root's path is empty. */
  readonly trees: ReadonlyMap<string, string>;
  /**
   * Set if submodules were replaced by their files. `own` lists the commit as git has it, and `pins` has the commit of
   * each submodule by its path.
   */
  readonly own?: Listing;
  readonly pins?: ReadonlyMap<string, string>;
}

/** Counts files and folders, including those of submodules. */
export const MAX_LISTING_ENTRIES = 200_000;

const entriesByPath = new WeakMap<Listing, ReadonlyMap<string, readonly TreeEntry[]>>();

/**
 * Returns the entries with exactly this path. It uses an index, because every stack looks some paths up, and searching
 * all entries each time would take quadratic time for a fleet.
 */
export function listEntriesAt(listing: Listing, path: string): readonly TreeEntry[] {
  const byPath = entriesByPath.get(listing) ?? Map.groupBy(listing.entries, (entry) => entry.path);
  entriesByPath.set(listing, byPath);
  return byPath.get(path) ?? [];
}
