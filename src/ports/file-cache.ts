// The local cache of files that were downloaded from remote archive stores.

/** With `cached`, a store may answer from the cache, as far as its last listing showed no change. */
export type Freshness = 'fresh' | 'cached';

/** A `recent` listing is a cached one that spends more requests on finding files that were changed in place. */
export type ListingFreshness = Freshness | 'recent';

/** Holds one version of each file. No method fails, and any entry may disappear at any time. */
export interface FileCache {
  /** Returns null unless the cache has exactly this version. */
  get(name: string, version: string): Promise<Uint8Array | null>;
  put(name: string, version: string, bytes: Uint8Array): Promise<void>;
  delete(name: string): Promise<void>;
}
