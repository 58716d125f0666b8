// A restic repository in memory, from which the caller takes the files that restic has written.
import type { RepositoryFiles } from '../../../ports/trees.ts';

export function openMemoryFiles(url: string, contents: Map<string, Uint8Array>): RepositoryFiles {
  return {
    url,
    getSize: async (path) => contents.get(path)?.length ?? null,
    read: async (path, fromByte, maxBytes) => contents.get(path)?.subarray(fromByte, fromByte + maxBytes) ?? null,
    write: async (path, bytes) => void contents.set(path, bytes),
    remove: async (path) => void contents.delete(path),
    list: async (folder) =>
      [...contents].flatMap(([path, { length }]) =>
        path.startsWith(folder) ? { name: path.slice(path.lastIndexOf('/') + 1), sizeBytes: length } : [],
      ),
  };
}
