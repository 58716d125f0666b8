// Puts the files of submodules into the listing of the commit that pins them.
import { computeBlobOid } from '../blob-oid.ts';
import { dirname, join } from '../spec/repository-path.ts';
import type { Listing } from '../state/listing.ts';

/** `submodules` holds the listings of the pinned commits by path. */
export function graftSubmodules(own: Listing, submodules: ReadonlyMap<string, Listing>): Listing {
  const entries = own.entries.filter(({ path }) => !submodules.has(path));
  const trees = new Map(own.trees);
  const pins = new Map<string, string>();
  for (const [root, listing] of [...submodules].sort(([a], [b]) => (a < b ? -1 : 1))) {
    for (const entry of listing.entries) entries.push({ ...entry, path: join(root, entry.path) });
    for (const [folder, oid] of listing.trees) if (folder !== '') trees.set(join(root, folder), oid);
    trees.set(root, listing.commit);
    pins.set(root, listing.commit);
    // Each parent folder gets a new ID, so that what was cached for it while the submodule was unavailable is not used
    // again.
    for (let folder = root; folder !== '';) {
      folder = dirname(folder);
      if (trees.has(folder)) trees.set(folder, computeBlobOid(Buffer.from(`${trees.get(folder)} ${root}`)));
    }
  }
  entries.sort((a, b) => Buffer.compare(Buffer.from(a.path), Buffer.from(b.path)));
  return { commit: own.commit, entries, trees, own, pins };
}
