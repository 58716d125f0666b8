// A view of a remote restic repository for routine work, whose traffic must not grow with the number of backups.
// Verifications and repairs use the repository's own files instead, because they must see what the server returns.
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import type { ListingFreshness } from '../../ports/file-cache.ts';
import type { RepositoryFiles } from '../../ports/trees.ts';

export const isCacheable = (path: string): boolean => /^(?:index|snapshots)\//.test(path);

/** restic stores a file under the SHA-256 digest of its bytes. */
export const matchesName = (path: string, bytes: Uint8Array): boolean => path.endsWith(`/${sha256Hex(bytes)}`);

/** Only the list of packs may come from the cache. */
export function withPackListing(files: RepositoryFiles, freshness: ListingFreshness): RepositoryFiles {
  const { remote } = files;
  if (remote === undefined) return files;
  return { ...files, list: (folder) => (folder === 'data/' ? remote.listPacks(freshness) : files.list(folder)) };
}

/**
 * An index or snapshot comes from the cache if this view has listed the file, and the server showed it unchanged. The
 * list of packs may lag behind, so confirm a lost pack with `files` itself.
 */
export function withCache(files: RepositoryFiles): RepositoryFiles {
  const { remote } = files;
  if (remote === undefined) return files;
  const versions = new Map<string, string>();
  return {
    ...files,
    async list(folder) {
      if (folder === 'data/') return await remote.listPacks('cached');
      const listed = await files.list(folder);
      if (!isCacheable(folder)) return listed;
      for (const path of versions.keys()) if (path.startsWith(folder)) versions.delete(path);
      for (const { name, version } of listed) if (version !== undefined) versions.set(folder + name, version);
      return listed;
    },
    async read(path, fromByte, maxBytes, into) {
      const version = versions.get(path);
      if (version === undefined) return await files.read(path, fromByte, maxBytes, into);
      const cached = await remote.cache.get(files.url + path, version);
      if (cached !== null) return cached.subarray(fromByte, fromByte + maxBytes);
      const bytes = await files.read(path, fromByte, maxBytes, into);
      if (bytes !== null && matchesName(path, bytes)) await remote.cache.put(files.url + path, version, bytes);
      return bytes;
    },
  };
}
