// Indexes the files of a commit by path and folder. It relies on the listing being sorted, which keeps folders
// contiguous.
import { isRefValue } from '../../archive/sealed-path.ts';
import { isWithin } from '../../paths.ts';
import type { Listing, TreeEntry } from '../../state/listing.ts';
import { dirname } from '../repository-path.ts';

export class Tree {
  readonly listing: Listing;
  readonly #byPath = new Map<string, TreeEntry>();
  /** The index range of each folder's entries in the listing. `to` is exclusive. */
  readonly #ranges = new Map<string, { from: number; to: number }>();

  constructor(listing: Listing) {
    this.listing = listing;
    for (const [index, entry] of listing.entries.entries()) {
      this.#byPath.set(entry.path, entry);
      for (let folder = dirname(entry.path); ; folder = dirname(folder)) {
        const range = this.#ranges.get(folder);
        if (!range) this.#ranges.set(folder, { from: index, to: index + 1 });
        else range.to = index + 1;
        if (folder === '') break;
      }
    }
  }

  entry(path: string): TreeEntry | null {
    return this.#byPath.get(path) ?? null;
  }

  hasFolder(path: string): boolean {
    return this.#ranges.has(path);
  }

  folders(): IterableIterator<string> {
    return this.#ranges.keys();
  }

  /** Lists the entries of a folder, recursively. */
  below(folder: string): readonly TreeEntry[] {
    const range = this.#ranges.get(folder);
    if (!range) return [];
    const entries = this.listing.entries.slice(range.from, range.to);
    return entries.filter((entry) => isWithin(entry.path, folder) && !isRefValue(entry));
  }

  /** Identifies a path's content by mode and object ID. Returns an empty string if the path does not exist. */
  identity(path: string): string {
    const entry = this.#byPath.get(path);
    if (entry) return `${entry.mode} ${entry.oid}`;
    const tree = this.listing.trees.get(path);
    if (tree !== undefined) return `tree ${tree}`;
    // If the listing has no tree IDs, the folder is identified by its entries.
    return this.hasFolder(path)
      ? `list ${this.below(path)
          .map((child) => `${child.path} ${child.mode} ${child.oid}`)
          .join('\n')}`
      : '';
  }
}
