// Stands in for the project folders of a fleet without mounted files, so that a simulation spends no time on the disk.
import type { Files } from '../src/ports/files.ts';

const unsupported = (): never => {
  throw new Error('the simulated project folders support only stacks without mounted files');
};

const SCRATCH = '/wlt-scratch/';

/** Keeps the content of scratch folders only, which is all that the simulated Compose reads. */
export function createMemoryFiles(): { readonly files: Files; readFile(path: string): string | null } {
  const scratches = new Map<string, Map<string, string>>();
  const findScratch = (path: string) => scratches.get(path.split('/', 3).join('/'));
  let count = 0;
  return {
    readFile: (path) => findScratch(path)?.get(path) ?? null,
    files: {
      async materialize({ directory, files, read }) {
        for (const { path, oid } of files) {
          const text = Buffer.from(await read(oid)).toString();
          findScratch(directory)?.set(`${directory}/${path}`, text);
        }
        return Object.fromEntries(files.map(({ path, mode, oid }) => [path, `${mode} ${oid}`]));
      },
      async scratch() {
        const directory = `${SCRATCH}${count++}`;
        scratches.set(directory, new Map());
        return { directory, dispose: async () => void scratches.delete(directory) };
      },
      conflicts: async () => [],
      changed: async () => [],
      listUntracked: async () => [],
      ensureFolder: async () => {},
      exists: async () => true,
      edited: unsupported,
      saveCopy: unsupported,
      move: unsupported,
      removeFolder: unsupported,
    },
  };
}
