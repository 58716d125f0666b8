// Measures the progress of a restic command that reports none, by the packs that it reads from or writes to a repository.
import type { RepositoryFiles } from '../../../ports/trees.ts';

export function countPackBytes(files: RepositoryFiles, onBytes: (doneBytes: number) => void): RepositoryFiles {
  let doneBytes = 0;
  const count = (path: string, bytes: Uint8Array | null): void => {
    if (bytes === null || !path.startsWith('data/')) return;
    doneBytes += bytes.length;
    onBytes(doneBytes);
  };
  return {
    ...files,
    async read(path, fromByte, maxBytes) {
      const bytes = await files.read(path, fromByte, maxBytes);
      count(path, bytes);
      return bytes;
    },
    async write(path, bytes) {
      await files.write(path, bytes);
      count(path, bytes);
    },
  };
}
