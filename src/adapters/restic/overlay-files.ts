// Shows restic a repository with some files added from memory and others hidden. Writes still go to the repository.
import type { RepositoryFiles } from '../../ports/trees.ts';
import { openMemoryFiles } from './in-store/memory-files.ts';
import { toFilePath } from './repository-files.ts';

/** `added` and `hidden` go by path, and may change while the result is in use. */
export function overlayFiles(
  files: RepositoryFiles,
  added: Map<string, Uint8Array>,
  hidden: ReadonlySet<string>,
): RepositoryFiles {
  const memory = openMemoryFiles(files.url, added);
  const choose = (path: string): RepositoryFiles => (added.has(path) || hidden.has(path) ? memory : files);
  return {
    ...files,
    getSize: (path) => choose(path).getSize(path),
    read: (path, ...range) => choose(path).read(path, ...range),
    async list(folder) {
      const stored = (await files.list(folder)).filter(({ name }) => choose(toFilePath(folder, name)) === files);
      return [...stored, ...(await memory.list(folder))];
    },
  };
}
